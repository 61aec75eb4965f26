//! The text of a `.proto` file: reading and printing.

mod normal;
mod options;
pub mod parser;
pub mod printer;
pub mod scanner;
pub mod strings;
