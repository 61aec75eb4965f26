//! PLACEHOLDER
use crate::description::{Conflict, Import, Invalid, Mismatch, Policy};
pub struct Schema(String);
impl Schema {
    pub fn parse(text: &str, _: &[Import<'_>]) -> Result<Self, Invalid> {
        Ok(Self(text.into()))
    }
    pub fn validate(&self) -> Result<(), Invalid> {
        Ok(())
    }
    pub fn canonical(&self) -> String {
        self.0.clone()
    }
    pub fn normalized(&self) -> String {
        self.0.clone()
    }
    pub fn formatted(&self, _: &str) -> Option<String> {
        None
    }
    pub fn record_names(&self) -> Vec<String> {
        Vec::new()
    }
    pub fn conflicts(&self, _: &Self, _: Policy) -> Vec<Conflict> {
        Vec::new()
    }
    pub fn encode(&self, _: &str, _: &mut Vec<u8>) -> Result<(), Mismatch> {
        Err(Mismatch("PLACEHOLDER".into()))
    }
    pub fn decode(&self, _: &[u8], _: &mut Vec<u8>) -> Result<(), Mismatch> {
        Err(Mismatch("PLACEHOLDER".into()))
    }
    pub fn example(&self) -> String {
        String::new()
    }
}
