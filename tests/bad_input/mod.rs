//! Invalid and abusive input, one test for each row of the table of limits, against a broker
//! process. At the end of each test an ordinary client still works, nothing panicked, and the
//! memory is released.

mod attack;
mod frames;
mod names;
mod records;
mod requests;
mod work;
