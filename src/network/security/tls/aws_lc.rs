//! Safe wrappers for the X.509 functions of AWS-LC, the library that rustls uses for cryptography.
//!
//! rustls's own verifier rejects forms of certificates that work with Kafka, such as version 1.
//! Every object here lives within one call, so none is shared between threads.

#![allow(unsafe_code)]

use std::ffi::{CStr, CString, c_int, c_long, c_ulong};
use std::mem::MaybeUninit;
use std::net::IpAddr;
use std::ptr::{NonNull, null_mut};

use aws_lc_sys as sys;
use rustls::pki_types::{CertificateDer, ServerName};

/// An object of AWS-LC, with the function that frees it.
struct Owned<T> {
    pointer: NonNull<T>,
    free: unsafe extern "C" fn(*mut T),
}

impl<T> Owned<T> {
    /// `None` for a null pointer.
    ///
    /// # Safety
    ///
    /// The caller owns `pointer`, and `free` is the function that frees it.
    unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        NonNull::new(pointer).map(|pointer| Self { pointer, free })
    }

    fn get(&self) -> *mut T {
        self.pointer.as_ptr()
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: the contract of `new`. AWS-LC also keeps errors in a list of the thread, where
        // they would stay for its next user.
        unsafe {
            (self.free)(self.get());
            sys::ERR_clear_error();
        }
    }
}

fn parse(der: &[u8]) -> Option<Owned<sys::X509>> {
    let (mut cursor, length) = (der.as_ptr(), c_long::try_from(der.len()).ok()?);
    // SAFETY: `d2i_X509` reads at most `length` bytes, and returns a new object with a copy.
    let parsed = unsafe {
        let parsed = sys::d2i_X509(null_mut(), &mut cursor, length);
        Owned::new(parsed, sys::X509_free)
    };
    parsed.filter(|_| cursor == der.as_ptr_range().end)
}

/// Why there is no valid path to an authority: one of AWS-LC's `X509_V_ERR_*`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PathError(pub c_int);

impl PathError {
    pub(super) fn text(self) -> String {
        // SAFETY: the function returns a static text for every number.
        let text = unsafe { CStr::from_ptr(sys::X509_verify_cert_error_string(self.0.into())) };
        text.to_string_lossy().into_owned()
    }
}

/// Builds and validates the path from the first certificate of `chain` to `authority` (RFC 5280):
/// signatures, times, and constraints. Returns the indexes of the certificates on the path.
pub(super) fn verify_path(
    chain: &[&CertificateDer<'_>],
    authority: &[u8],
    now_s: i64,
) -> Result<Vec<usize>, PathError> {
    const FAILED: PathError = PathError(sys::X509_V_ERR_UNSPECIFIED);
    // PARTIAL_CHAIN: the authority need not be a root.
    const FLAGS: c_int = sys::X509_V_FLAG_PARTIAL_CHAIN
        | sys::X509_V_FLAG_TRUSTED_FIRST
        | sys::X509_V_FLAG_POLICY_CHECK;
    let chain: Option<Vec<_>> = chain.iter().map(|der| parse(der)).collect();
    let (chain, authority) = (chain.ok_or(FAILED)?, parse(authority).ok_or(FAILED)?);
    let (first, others) = chain.split_first().ok_or(FAILED)?;
    // SAFETY: all pointers belong to live objects. The context borrows the certificates, the store
    // and the stack, and is dropped before them. The stack does not own its elements.
    unsafe {
        let store = Owned::new(sys::X509_STORE_new(), sys::X509_STORE_free).ok_or(FAILED)?;
        let stack = Owned::new(sys::OPENSSL_sk_new_null(), sys::OPENSSL_sk_free).ok_or(FAILED)?;
        let owned = Owned::new(sys::X509_STORE_CTX_new(), sys::X509_STORE_CTX_free);
        let owned = owned.ok_or(FAILED)?;
        let context = owned.get();
        let push = |one: &Owned<sys::X509>| sys::OPENSSL_sk_push(stack.get(), one.get().cast()) > 0;
        if !others.iter().all(push)
            || sys::X509_STORE_add_cert(store.get(), authority.get()) != 1
            || sys::X509_STORE_CTX_init(context, store.get(), first.get(), stack.get().cast()) != 1
        {
            return Err(FAILED);
        }
        sys::X509_STORE_CTX_set_flags(context, FLAGS as c_ulong);
        sys::X509_STORE_CTX_set_time_posix(context, 0, now_s);
        sys::X509_STORE_CTX_set_verify_cb(context, Some(accept_authority_as_it_is));
        if sys::X509_verify_cert(context) != 1 {
            return Err(PathError(sys::X509_STORE_CTX_get_error(context)));
        }
        let path = sys::X509_STORE_CTX_get0_chain(context).cast();
        let path: Vec<*mut sys::X509> = (0..sys::OPENSSL_sk_num(path))
            .map(|at| sys::OPENSSL_sk_value(path, at).cast())
            .collect();
        if path.last() != Some(&authority.get()) {
            return Err(FAILED);
        }
        let indexes = 0..chain.len();
        Ok(indexes
            .filter(|at| path.contains(&chain[*at].get()))
            .collect())
    }
}

/// Ignores the times and unknown extensions of the trusted authority itself, as RFC 5280 and Java
/// do. All other errors end the validation.
unsafe extern "C" fn accept_authority_as_it_is(
    is_valid: c_int,
    context: *mut sys::X509_STORE_CTX,
) -> c_int {
    // SAFETY: AWS-LC passes the context of the running validation.
    let (error, depth, length) = unsafe {
        (
            sys::X509_STORE_CTX_get_error(context),
            sys::X509_STORE_CTX_get_error_depth(context),
            sys::OPENSSL_sk_num(sys::X509_STORE_CTX_get0_chain(context).cast()),
        )
    };
    let is_authority = depth > 0 && depth as usize + 1 == length;
    let is_ignored = matches!(
        error,
        sys::X509_V_ERR_CERT_HAS_EXPIRED
            | sys::X509_V_ERR_CERT_NOT_YET_VALID
            | sys::X509_V_ERR_UNHANDLED_CRITICAL_EXTENSION
    );
    c_int::from(is_valid == 1 || (is_authority && is_ignored))
}

/// Whether a certificate is signed with its own key.
pub(super) fn is_self_signed(der: &[u8]) -> bool {
    parse(der).is_some_and(|certificate| {
        // SAFETY: the key belongs to the certificate, which outlives both calls.
        unsafe {
            let key = sys::X509_get0_pubkey(certificate.get());
            !key.is_null() && sys::X509_verify(certificate.get(), key) == 1
        }
    })
}

/// Whether a certificate is for a host. As in Java, the common name counts if the certificate has
/// no `subjectAltName`, but never for an address.
pub(super) fn is_for_host(der: &[u8], host: &ServerName<'_>) -> bool {
    let Some(certificate) = parse(der) else {
        return false;
    };
    let result = match host {
        ServerName::DnsName(name) => {
            let name = name.as_ref().trim_end_matches('.');
            let (text, length) = (name.as_ptr().cast(), name.len());
            // SAFETY: the function reads `length` bytes of `text`.
            unsafe { sys::X509_check_host(certificate.get(), text, length, 0, null_mut()) }
        }
        ServerName::IpAddress(address) => {
            let bytes = match IpAddr::from(*address) {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            };
            // SAFETY: the function reads the bytes of the vector.
            unsafe { sys::X509_check_ip(certificate.get(), bytes.as_ptr(), bytes.len(), 0) }
        }
        _ => 0,
    };
    result == 1
}

/// Decrypts the private key in a PEM text, and returns it in PKCS#8 form.
pub(super) fn decrypt_key(pem: &str, password: &str) -> Option<Vec<u8>> {
    let (password, length) = (CString::new(password).ok()?, pem.len().try_into().ok()?);
    // PKCS#8 adds a short header to the key, which is smaller than its PEM text.
    let mut der = vec![0; pem.len() + 256];
    // SAFETY: `input` borrows `pem`, and `output` borrows `der`; a fixed CBB owns no memory. Without
    // a callback, the last argument of `PEM_read_bio_PrivateKey` is the password, which it only reads.
    let length = unsafe {
        let input = sys::BIO_new_mem_buf(pem.as_ptr().cast(), length);
        let input = Owned::new(input, sys::BIO_vfree)?;
        let password = password.as_ptr().cast_mut().cast();
        let key = sys::PEM_read_bio_PrivateKey(input.get(), null_mut(), None, password);
        let key = Owned::new(key, sys::EVP_PKEY_free)?;
        let mut output = MaybeUninit::<sys::CBB>::zeroed();
        let output = output.as_mut_ptr();
        let is_written = sys::CBB_init_fixed(output, der.as_mut_ptr(), der.len()) == 1
            && sys::EVP_marshal_private_key(output, key.get()) == 1;
        is_written.then(|| sys::CBB_len(output))?
    };
    der.truncate(length);
    Some(der)
}
