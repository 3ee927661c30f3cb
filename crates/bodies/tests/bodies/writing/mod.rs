//! XML and WCF calls built from JSON or XML.

mod wcf;
mod xml;
