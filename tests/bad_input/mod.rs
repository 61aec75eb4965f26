//! Invalid and abusive input, one test for each row of the table of limits, against a broker
//! process. At the end of each test an ordinary client still works, nothing panicked, and the
//! memory is released.

#[path = "../protocol_support/mod.rs"]
mod protocol_support;
#[path = "../support/mod.rs"]
#[allow(unused)]
mod support;

mod attack;
mod frames;
mod records;
mod names;
mod requests;
mod work;
