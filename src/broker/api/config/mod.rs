//! APIs for the configurations of topics, brokers and groups.

mod advertised;
pub mod alter_configs;
mod alteration;
mod broker_logger;
mod dead_letters;
pub mod describe_configs;
pub mod incremental_alter_configs;
pub mod list_config_resources;
