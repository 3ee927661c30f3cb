//! Bodies that Mono writes or reads during the test, as a program for .NET Framework would.
#![cfg(test)]

mod binary;
mod code_pages;
#[path = "../common/mod.rs"]
mod common;
mod formatters;
mod recipe;
mod wcf;
mod writing;
mod xml;
