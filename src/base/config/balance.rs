//! Values that follow from the state of balancing in the metadata. They are in no layer, so nothing
//! has to remove them when a rebalance ends.

use super::def::BROKER;
use super::def::balance::AUTO_BALANCE;
use super::settings::{Agreed, Settings, Source};

const RATE: &str = "reassignment.throttled.rate";
/// Bytes per second for moves, unless the user has chosen a rate.
pub const DEFAULT_RATE: i64 = 100 << 20;

impl Settings {
    /// These settings with the cluster's default of `auto.balance.enable`, and with the `rate` of the
    /// moves that are under way. Call it after [`Settings::agree`].
    pub fn with_balance(mut self, is_automatic_by_default: bool, rate: Option<i64>) -> Settings {
        let text = |name| BROKER.find(name).and_then(|key| self.text(key));
        let is_automatic = text(AUTO_BALANCE).map_or(is_automatic_by_default, |it| it == "true");
        let rate = rate.or((is_automatic && text(RATE).is_none()).then_some(DEFAULT_RATE));
        let mut imply = |name, value| {
            let source = Source::Default;
            self.agreed.insert(name, Agreed { value, source });
        };
        imply(AUTO_BALANCE, is_automatic.to_string());
        if let Some(rate) = rate {
            imply(RATE, rate.to_string());
        }
        self
    }
}
