//! Recognizes responses that are not what a request has asked for. Pure.
//!
//! Invariant: a [`Rejection`] has no text of a response, except for its error code and its region. The body of an
//! error can contain the access key and the session token.

use hyper::HeaderMap;

#[derive(Clone, Copy, Debug)]
pub(super) enum Expected {
    Object,
    Listing,
    Anything,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the response is not the expected one")]
pub(super) enum Rejection {
    Error {
        status: u16,
        /// A proxy sends none.
        code: Option<String>,
        region: Option<String>,
    },
    Redirect {
        is_to_tls: bool,
    },
    /// The store has not recognized the name of the bucket in the address.
    ListOfBuckets,
    /// A listing has further pages, and no token for them.
    OldListing,
    /// The response to a request for a range has other bytes, or does not say which.
    WrongRange,
    /// A success that no store sends, such as the page of a proxy.
    Foreign,
}

impl Rejection {
    /// For a status that is no success.
    pub fn of(status: u16, headers: &HeaderMap, body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(body);
        let in_header = |name| header(headers, name).and_then(|value| word_after(value, ""));
        let code = word_after(&body, "<Code>").or(in_header("x-ms-error-code"));
        let region = word_after(&body, "<Region>").or(in_header("x-amz-bucket-region"));
        match header(headers, "location") {
            Some(target) if (300..400).contains(&status) && code != Some("PermanentRedirect") => {
                Self::Redirect {
                    is_to_tls: target.starts_with("https://") && code.is_none(),
                }
            }
            _ => Self::Error {
                status,
                code: code.map(String::from),
                region: region.map(String::from),
            },
        }
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// The word between `before` and the next character that is not part of a name.
pub(super) fn word_after<'a>(text: &'a str, before: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    let mut words = rest.split(|c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c));
    words.next().filter(|word| (1..=64).contains(&word.len()))
}

/// The page of a proxy would otherwise count as a damaged object.
pub(super) fn check_object(headers: &HeaderMap) -> Result<(), Rejection> {
    let is_page = header(headers, "content-type").is_some_and(|it| it.starts_with("text/html"));
    if is_page && !headers.contains_key("etag") {
        return Err(Rejection::Foreign);
    }
    Ok(())
}

/// `asked` is the request's header `Range`. The status proves nothing, because some stores send a range with 200.
pub(super) fn check_range(asked: &str, headers: &HeaderMap) -> Result<(), Rejection> {
    let bounds = |text: &str| {
        let (first, last) = text.split_once('-')?;
        Some(first.parse::<u64>().ok()?..last.parse::<u64>().ok()?.checked_add(1)?)
    };
    let is_right = || {
        let asked = bounds(asked.strip_prefix("bytes=")?)?;
        let sent = header(headers, "content-range")?.strip_prefix("bytes ")?;
        let (sent, size) = sent.split_once('/')?;
        let expected = asked.start..asked.end.min(size.parse().ok()?);
        let length: u64 = header(headers, "content-length")?.parse().ok()?;
        Some(bounds(sent)? == expected && expected.end.checked_sub(expected.start)? == length)
    };
    (is_right() == Some(true))
        .then_some(())
        .ok_or(Rejection::WrongRange)
}

pub(super) fn check_listing(body: &[u8]) -> Result<(), Rejection> {
    let body = String::from_utf8_lossy(body);
    let mut tags = body.split('<').skip(1);
    let root = tags.find(|tag| !tag.starts_with(['?', '!']));
    let root = root.and_then(|tag| tag.split(['>', '/', ' ', '\t', '\r', '\n']).next());
    match root.and_then(|name| name.rsplit(':').next()) {
        Some("ListAllMyBucketsResult") => Err(Rejection::ListOfBuckets),
        Some(name)
            if name == "EnumerationResults"
                || name.starts_with("ListBucket")
                || name.starts_with("ListObjects") =>
        {
            if body.contains("<IsTruncated>true<") && !body.contains("<NextContinuationToken>") {
                return Err(Rejection::OldListing);
            }
            Ok(())
        }
        _ => Err(Rejection::Foreign),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_listing_counts_as_one() {
        for (body, expected) in [
            (
                "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\"></ListBucketResult>",
                Ok(()),
            ),
            ("<ListBucketResult/>", Ok(())),
            (
                "\u{feff}<?xml?><EnumerationResults a=\"b\"><Blobs/></EnumerationResults>",
                Ok(()),
            ),
            ("<ListAllMyBucketsResult/>", Err(Rejection::ListOfBuckets)),
            (
                "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>",
                Err(Rejection::OldListing),
            ),
            (
                "<!DOCTYPE html><html><ListBucketResult/></html>",
                Err(Rejection::Foreign),
            ),
            (
                "<Error><Code>InternalError</Code></Error>",
                Err(Rejection::Foreign),
            ),
            ("OK", Err(Rejection::Foreign)),
            ("", Err(Rejection::Foreign)),
        ] {
            assert_eq!(check_listing(body.as_bytes()), expected, "{body}");
        }
    }

    #[test]
    fn a_range_must_be_the_requested_one_up_to_the_end_of_the_object() {
        for (sent, length, is_right) in [
            (Some("bytes 10-19/100"), "10", true),
            (Some("bytes 10-14/15"), "5", true),
            (None, "100", false),
            (None, "10", false),
            (Some("bytes 10-19/100"), "100", false),
            (Some("bytes 0-9/100"), "10", false),
            (Some("bytes 10-14/100"), "5", false),
            (Some("bytes 10-99/100"), "90", false),
            (Some("bytes 10-4/5"), "0", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("content-length", length.parse().unwrap());
            if let Some(sent) = sent {
                headers.insert("content-range", sent.parse().unwrap());
            }
            let checked = check_range("bytes=10-19", &headers);
            assert_eq!(checked.is_ok(), is_right, "{sent:?} with {length} bytes");
        }
    }

    #[test]
    fn the_page_of_a_proxy_is_no_object() {
        let mut headers = HeaderMap::new();
        assert_eq!(check_object(&headers), Ok(()));
        headers.insert("content-type", "text/html; charset=utf-8".parse().unwrap());
        assert_eq!(check_object(&headers), Err(Rejection::Foreign));
        headers.insert("etag", "1".parse().unwrap());
        assert_eq!(check_object(&headers), Ok(()));
    }
}
