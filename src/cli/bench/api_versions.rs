//! `bench api-versions`: the cheapest request, which shows the fixed cost of any request.

use clap::Args;

use super::options::{Common, rate};
use super::run::Workload;
use klamm_client::load::error::Result;
use klamm_client::load::exchange::ApiVersionsExchange;
use klamm_client::load::figure::Figure;
use klamm_client::load::frame;
use klamm_client::load::{self, Broker, DEPTH, Seat, Tempo};
use klamm_client::words::plural;

#[derive(Args, Clone, Debug)]
#[command(after_help = "Examples:
  klamm bench api-versions --connections 4
  klamm bench api-versions --connections 1 --depth 1 --rate 1000")]
pub struct ApiVersions {
    /// Connections
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..))]
    pub connections: u16,
    /// Requests in flight on each connection
    #[arg(long, default_value_t = DEPTH as u16, value_parser = clap::value_parser!(u16).range(1..))]
    pub depth: u16,
    /// Requests per second over all connections [default: as fast as the broker responds]
    #[arg(long, value_parser = rate)]
    pub rate: Option<f64>,
}

impl Workload for ApiVersions {
    fn title(&self) -> String {
        format!(
            "ApiVersions: {}, depth {}",
            plural(self.connections, "connection"),
            self.depth
        )
    }

    fn measure(&self, broker: &Broker, common: &Common) -> Result<Figure> {
        let (lanes, threads) = (usize::from(self.connections), usize::from(common.threads));
        load::measure(broker, &common.plan(), &[""], &|thread| {
            let open = |lane| {
                let tempo =
                    self.rate
                        .map_or(Tempo::Closed, |rate| Tempo::Rate { rate, lane, lanes });
                let exchange = ApiVersionsExchange {
                    template: frame::api_versions(),
                };
                Seat::open(&broker.address, usize::from(self.depth), exchange, tempo, 0)
            };
            (0..lanes)
                .filter(|lane| lane % threads == thread)
                .map(open)
                .collect()
        })
    }
}
