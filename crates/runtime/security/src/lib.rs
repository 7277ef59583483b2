//! Who somebody is, and what he may do.
//!
//! [`sasl`] finds out who is at the other end of a connection, [`certificate`] and [`mapping`] whom a
//! certificate names, [`delegation`] has the tokens that users give their programs; [`acl`] decides
//! what he may do. [`pem`], [`pkcs12`] and [`jaas`] read what people keep keys and passwords in;
//! [`issuer`] makes certificates.
//!
//! Sans-IO: bytes, rules and the time in, answers and decisions out.

pub mod acl;
pub mod base64;
pub mod certificate;
pub mod delegation;
mod der;
pub mod issuer;
pub mod jaas;
pub mod jwt;
pub mod mapping;
pub mod pem;
pub mod pkcs12;
mod pkcs8;
pub mod sasl;
