//! The signals that stop a broker cleanly.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use rustix::process::Signal as Number;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

use klamm_base::system::is_ignored;

const ALL: [(Number, &str); 4] = [
    (Number::TERM, "SIGTERM"),
    (Number::INT, "SIGINT"),
    // SIGHUP: the terminal was closed, or its connection was lost.
    (Number::HUP, "SIGHUP"),
    (Number::QUIT, "SIGQUIT"),
];

/// `sudo`, shells and service managers can forward a signal that the terminal has already sent.
/// Ignore such repetitions.
const SAME: Duration = Duration::from_secs(1);

pub(super) struct Signals(Vec<(Signal, &'static str)>);

impl Signals {
    /// Handles the signals from now on, so that they no longer end the process immediately.
    pub(super) fn listen() -> io::Result<Self> {
        let kept = ALL.into_iter().filter(|(number, _)| {
            // `nohup` and `setsid` scripts start brokers that must outlive their terminal.
            let of_terminal = [Number::HUP, Number::QUIT].contains(number);
            !of_terminal || !is_ignored(*number)
        });
        kept.map(|(number, name)| Ok((signal(SignalKind::from_raw(number.as_raw()))?, name)))
            .collect::<io::Result<_>>()
            .map(Self)
    }

    /// Waits for the next signal.
    pub(super) async fn next(&mut self) -> &'static str {
        poll_fn(|cx| {
            let received = |(signal, name): &mut (Signal, &'static str)| {
                signal.poll_recv(cx).is_ready().then_some(*name)
            };
            match self.0.iter_mut().find_map(received) {
                Some(name) => Poll::Ready(name),
                None => Poll::Pending,
            }
        })
        .await
    }

    /// Waits until the user asks for a stop again.
    pub(super) async fn repeated(mut self) {
        let first = Instant::now();
        while {
            self.next().await;
            first.elapsed() < SAME
        } {}
    }
}
