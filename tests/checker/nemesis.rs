//! Disturbs the brokers while clients use them: kills, pauses and restarts them, and cuts the
//! network between them.

use std::time::Duration;

use crate::support::process::BrokerProcess;
use crate::support::process::network::Network;
use klamm_base::random::Random;

use super::workload::Run;

/// A run lasts until more writes than this are acknowledged, however slow the machine is.
pub const MIN_WRITES: usize = 500;

/// What happens to a random node.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    Kill,
    /// All nodes are killed at once.
    KillAll,
    Pause,
    Restart,
    /// It exchanges no packets with other nodes. Clients still reach it.
    Isolate,
    /// Its packets do not reach other nodes.
    Mute,
    /// The packets of other nodes do not reach it.
    Deafen,
    /// It exchanges no packets with one other node.
    CutOneLink,
}

pub const OF_PROCESSES: [Fault; 4] = [Fault::Kill, Fault::KillAll, Fault::Pause, Fault::Restart];
pub const OF_NETWORK: [Fault; 4] = [
    Fault::Isolate,
    Fault::Mute,
    Fault::Deafen,
    Fault::CutOneLink,
];

/// Causes the faults one after the other, each after the clients have written something. All brokers
/// run and reach each other when this returns.
pub fn disturb(
    run: &Run,
    brokers: &mut [BrokerProcess],
    network: Option<&Network>,
    faults: &[Fault],
) {
    let (mut random, count) = (Random(run.seed), brokers.len());
    for fault in faults {
        run.wait_for_writes(100 + random.below(500) as usize);
        let victim = random.below(count as u64) as usize;
        // Shorter or longer than the session of a broker.
        let duration = Duration::from_millis(random.below(6000));
        let cut = |links: &[(usize, usize)]| {
            let network = network.expect("the nodes are in a private network");
            network.cut(links, || std::thread::sleep(duration));
        };
        let others = (1..count).map(|distance| (victim + distance) % count);
        let (out, back): (Vec<_>, Vec<_>) = others
            .map(|other| ((victim, other), (other, victim)))
            .unzip();
        let broker = &mut brokers[victim];
        match fault {
            Fault::Kill => {
                broker.kill();
                broker.start_again();
            }
            Fault::KillAll => {
                brokers.iter_mut().for_each(BrokerProcess::kill);
                brokers.iter_mut().for_each(BrokerProcess::begin_again);
                brokers
                    .iter_mut()
                    .for_each(BrokerProcess::wait_until_it_serves);
            }
            Fault::Pause => {
                broker.pause();
                std::thread::sleep(duration);
                broker.resume();
            }
            Fault::Restart => {
                broker.stop();
                broker.start_again();
            }
            Fault::Isolate => cut(&[out, back].concat()),
            Fault::Mute => cut(&out),
            Fault::Deafen => cut(&back),
            Fault::CutOneLink => cut(&[out[0], back[0]]),
        }
    }
    run.wait_for_writes(200);
    run.wait_until(|| run.recorder.acknowledged() > MIN_WRITES);
    run.wait_for_reads();
}
