//! The simulator behaves as the real system does. Each test also runs twice with the same trace.

use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use klamm_simulator::child::simulate;
use klamm_simulator::{Network, Packet, Process};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

const ADDRESS: &str = "127.0.0.1:9";
const HOUR: Duration = Duration::from_hours(1);

async fn connected() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind(ADDRESS).await.unwrap();
    let caller = TcpStream::connect(ADDRESS).await.unwrap();
    (caller, listener.accept().await.unwrap().0)
}

#[test]
fn threads_that_sleep_under_a_lock_take_hours_of_both_clocks() {
    simulate(async || {
        let begun = (Instant::now(), SystemTime::now());
        let lock = Mutex::new(());
        thread::scope(|scope| {
            for _ in 0..5 {
                scope.spawn(|| {
                    let _held = lock.lock();
                    thread::sleep(HOUR);
                });
            }
        });
        assert_eq!(begun.0.elapsed().as_secs(), 5 * 3600);
        assert_eq!(begun.1.elapsed().unwrap(), begun.0.elapsed());
    });
}

#[test]
fn random_values_and_the_order_of_hash_maps_repeat() {
    simulate(async || {
        let standard: std::collections::HashSet<u32> = (0..100).collect();
        let fast: klamm_base::hash::HashMap<u32, ()> = (0..100).map(|n| (n, ())).collect();
        let ids = [(); 2].map(|()| uuid::Uuid::new_v4());
        assert_ne!(ids[0], ids[1]);
        // Sent bytes are a part of the trace.
        let (mut caller, _called) = connected().await;
        caller
            .write_all(format!("{standard:?} {fast:?} {ids:?}").as_bytes())
            .await
            .unwrap();
    });
}

#[test]
fn writer_waits_for_its_reader_and_the_end_follows_all_bytes() {
    simulate(async || {
        let (mut caller, mut called) = connected().await;
        let sent = b"0123456".repeat(200_000);
        let copy = sent.clone();
        let writer = tokio::spawn(async move { caller.write_all(&copy).await.unwrap() });
        sleep(HOUR).await;
        assert!(!writer.is_finished());
        let mut received = Vec::new();
        called.read_to_end(&mut received).await.unwrap();
        assert!(received == sent);
    });
}

#[test]
fn held_packets_arrive_in_order_when_the_network_has_changed() {
    static IS_CUT: AtomicBool = AtomicBool::new(false);
    /// Each packet is faster than the one before it.
    struct Cable(Duration);
    impl Network for Cable {
        fn delay(&mut self, _: &Packet<'_>) -> Option<Duration> {
            self.0 /= 2;
            (!IS_CUT.load(SeqCst)).then_some(self.0)
        }
    }
    simulate(async || {
        klamm_simulator::set_network(Cable(HOUR));
        let (mut caller, mut called) = connected().await;
        IS_CUT.store(true, SeqCst);
        caller.write_u8(1).await.unwrap();
        caller.write_u8(2).await.unwrap();
        drop(caller);
        assert!(timeout(HOUR, called.read_u8()).await.is_err());
        IS_CUT.store(false, SeqCst);
        klamm_simulator::network_has_changed();
        assert_eq!(called.read_u16().await.unwrap(), 0x0102);
    });
}

#[test]
fn paused_process_keeps_its_sockets_and_a_killed_one_loses_them() {
    static TICKS: AtomicU32 = AtomicU32::new(0);
    simulate(async || {
        let is_running = async || {
            let before = TICKS.load(SeqCst);
            sleep(HOUR).await;
            TICKS.load(SeqCst) > before
        };
        let server = Process::new("server".into());
        server.start(|| {
            let _listener = std::net::TcpListener::bind(ADDRESS).unwrap();
            loop {
                TICKS.fetch_add(1, SeqCst);
                thread::sleep(HOUR / 4);
            }
        });
        assert!(is_running().await);
        server.set_paused(true);
        assert!(!is_running().await);
        let mut caller = TcpStream::connect(ADDRESS).await.unwrap();
        caller.write_u8(1).await.unwrap();
        server.set_paused(false);
        assert!(is_running().await);
        server.kill();
        assert!(!is_running().await);
        assert_eq!(
            caller.read_u8().await.unwrap_err().kind(),
            ErrorKind::ConnectionReset
        );
        assert_eq!(
            TcpStream::connect(ADDRESS).await.unwrap_err().kind(),
            ErrorKind::ConnectionRefused
        );
    });
}

#[test]
fn each_process_has_its_own_wall_clock_and_output() {
    simulate(async || {
        let begun = SystemTime::now();
        let process = Process::new("early".into());
        process.set_wall_clock_error(60_000);
        process.capture_output();
        process.start(move || println!("{}", begun.elapsed().unwrap().as_secs()));
        sleep(HOUR).await;
        assert_eq!(process.output(), "60\n");
        assert_eq!(begun.elapsed().unwrap().as_secs(), 3600);
    });
}
