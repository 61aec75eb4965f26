//! Lets the children of a test receive the signals of a terminal.

#![allow(unsafe_code)]

/// Background jobs and `nohup` ignore these signals, and children inherit that. A handler that does
/// nothing protects this process in the same way, but children start without it.
pub fn stop_inheriting_ignored() {
    extern "C" fn nothing(_: libc::c_int) {}
    for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGQUIT] {
        // SAFETY: all zeros is a valid `sigaction`, and the handler does nothing.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(signal, std::ptr::null(), &mut action);
            if action.sa_sigaction == libc::SIG_IGN {
                libc::signal(signal, nothing as *const () as libc::sighandler_t);
            }
        }
    }
}
