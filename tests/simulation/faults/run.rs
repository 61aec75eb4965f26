//! Runs one plan: creates its clusters, takes the steps, and asks the judge.

use std::rc::Rc;

use tracing::info;

use super::audit;
use super::backup::inspect_bucket;
use super::clients::client::Recorder;
use super::cluster::Cluster;
use super::deletion::undo_deletions;
use super::inspection::Topics;
use super::judge::judge;
use super::judge::link::judge_links;
use super::network::Network;
use super::pair::Pair;
use super::plan::Workload;
use super::plan::{Plan, Step};
use super::restore_points;
use super::site::Site;
use super::timeouts::Timeout;

/// Returns the violations. `settings` apply to all nodes.
pub async fn run(plan: Plan, mut settings: Vec<String>, time_limit: &Timeout) -> Vec<String> {
    if plan.has(Workload::Audit) {
        settings.extend(audit::SETTINGS.map(str::to_owned));
    }
    let network = Network::install(&plan);
    let new_site = |plan, network| {
        let recorder = Rc::new(Recorder::new(time_limit));
        Site::new(Cluster::new(
            plan,
            network,
            settings.clone(),
            time_limit.clone(),
            &recorder,
        ))
    };
    let mut site = new_site(plan.clone(), network.clone());
    let Some(target) = plan.of_target() else {
        let stuck = run_alone(&mut site, &plan.steps).await.err();
        log_end(&site, stuck.is_some()).await;
        let history = site.cluster.operator.recorder.history();
        let violations = judge(&site.cluster.plan, &history);
        return stuck.into_iter().chain(violations).collect();
    };
    let mut pair = Pair::new(site, new_site(target, network.of_target()));
    let stuck = run_linked(&mut pair, &plan.steps).await.err();
    if stuck.is_some() {
        let status = pair.status().await;
        info!("klamm link status:\n{status}");
    }
    log_end(&pair.home, stuck.is_some()).await;
    let history = pair.home.cluster.operator.recorder.history();
    let violations = judge_links(&pair.ended, &pair.home.cluster.plan, &history);
    stuck.into_iter().chain(violations).collect()
}

async fn run_alone(site: &mut Site, steps: &[Step]) -> Result<(), String> {
    site.create().await.map_err(|it| format!("start: {it}"))?;
    take_steps(steps, async |step| site.take(step).await).await?;
    site.inspect(Topics::Ordinary).await?;
    if site.cluster.plan.has(Workload::Audit) {
        audit::inspect(&site.cluster).await?;
    }
    if site.cluster.plan.has_bucket() {
        inspect_bucket(&site.cluster).await?;
        restore_points::inspect(&site.cluster).await?;
    }
    if site.cluster.plan.has_bucket() || site.cluster.plan.has_mistakes() {
        undo_deletions(&mut site.cluster).await?;
    }
    Ok(())
}

async fn run_linked(pair: &mut Pair, steps: &[Step]) -> Result<(), String> {
    pair.create().await.map_err(|it| format!("start: {it}"))?;
    take_steps(steps, async |step| pair.take(step).await).await?;
    pair.inspect().await
}

async fn take_steps(
    steps: &[Step],
    mut take: impl AsyncFnMut(Step) -> Result<(), String>,
) -> Result<(), String> {
    for (n, &step) in steps.iter().enumerate() {
        info!("step {n}: {step:?}");
        let taken = take(step).await;
        taken.map_err(|violation| format!("step {n}, {step:?}: {violation}"))?;
    }
    Ok(())
}

async fn log_end(site: &Site, is_stuck: bool) {
    if is_stuck {
        // Outside of the macro, so that the run is the same without a log.
        let status = site.cluster.status().await;
        info!("klamm cluster status:\n{status}");
    }
    let history = site.cluster.operator.recorder.history();
    info!(
        records = history.writes.len(),
        transactions = history.transactions.len(),
        updates = history.updates.len(),
        fetches = history.fetches.len(),
        readings = history.readings.len(),
        statuses = history.statuses.len(),
        from_followers = history.read_from_followers,
        "the run has ended"
    );
}
