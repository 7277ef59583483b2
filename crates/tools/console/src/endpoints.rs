//! The endpoints of the console API. Each calls an operation of `keld-ops` and returns its report,
//! which equals the `-o json` output of the `keld` command that the response names.
//!
//! To add one, list it in the `ENDPOINTS` of its area with its parameters and its handler.

mod access_control;
mod cluster;
mod configs;
mod dashboards;
mod groups;
mod links;
mod pipes;
mod schemas;
mod topics;

use crate::endpoint_definition::Endpoint;

const AREAS: &[&[Endpoint]] = &[
    access_control::ENDPOINTS,
    cluster::ENDPOINTS,
    configs::ENDPOINTS,
    dashboards::ENDPOINTS,
    groups::ENDPOINTS,
    links::ENDPOINTS,
    pipes::ENDPOINTS,
    schemas::ENDPOINTS,
    topics::ENDPOINTS,
];

/// Iterates over all console API endpoints that call a `keld-ops` operation.
pub(crate) fn all() -> impl Iterator<Item = &'static Endpoint> {
    AREAS.iter().copied().flatten()
}
