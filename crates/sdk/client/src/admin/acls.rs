//! Admin calls for ACLs.

use super::{Admin, ApiResult, check};
use crate::error::{ApiError, ClientError};
use futures_util::future::BoxFuture;
use keld_security::acl::{Acl, AclFilter};
use keld_wire::messages::{CreateAclsRequest, DeleteAclsRequest};

impl Admin {
    /// Returns the ACLs that match `filter`, sorted.
    pub async fn describe_acls(&self, filter: &AclFilter) -> Result<Vec<Acl>, ClientError> {
        self.describe_acls_boxed(filter).await
    }

    fn describe_acls_boxed<'a>(
        &'a self,
        filter: &'a AclFilter,
    ) -> BoxFuture<'a, Result<Vec<Acl>, ClientError>> {
        Box::pin(async move {
            let response = self.client.call_any(filter.to_request()).await?;
            check("DescribeAcls", response.error_code, response.error_message.as_ref())?;
            let resources = response.resources.iter();
            let acls = resources.flat_map(|resource| {
                resource.acls.iter().filter_map(|acl| Acl::from_description(resource, acl))
            });
            let mut acls: Vec<Acl> = acls.collect();
            acls.sort();
            Ok(acls)
        })
    }

    /// Creates ACLs and returns one result per ACL, in input order. An existing ACL is not an
    /// error.
    pub async fn create_acls(&self, acls: &[Acl]) -> Result<Vec<ApiResult<()>>, ClientError> {
        self.create_acls_boxed(acls).await
    }

    fn create_acls_boxed<'a>(
        &'a self,
        acls: &'a [Acl],
    ) -> BoxFuture<'a, Result<Vec<ApiResult<()>>, ClientError>> {
        Box::pin(async move {
            let request = CreateAclsRequest {
                creations: acls.iter().map(Acl::to_creation).collect(),
                ..CreateAclsRequest::default()
            };
            let response = self.client.call_any(request).await?;
            let results = response.results.iter();
            let results =
                results.map(|it| ApiError::check(it.error_code, it.error_message.as_deref()));
            Ok(results.collect())
        })
    }

    /// Deletes the ACLs that match each filter and returns them, in the order of `filters`.
    pub async fn delete_acls(
        &self,
        filters: &[AclFilter],
    ) -> Result<Vec<ApiResult<Vec<Acl>>>, ClientError> {
        let request = DeleteAclsRequest {
            filters: filters.iter().map(AclFilter::to_deletion).collect(),
            ..DeleteAclsRequest::default()
        };
        let response = self.client.call_any(request).await?;
        let results = response.filter_results.iter().map(|result| {
            ApiError::check(result.error_code, result.error_message.as_deref())?;
            let mut deleted = Vec::with_capacity(result.matching_acls.len());
            for acl in &result.matching_acls {
                ApiError::check(acl.error_code, acl.error_message.as_deref())?;
                deleted.extend(Acl::from_deleted(acl));
            }
            Ok(deleted)
        });
        Ok(results.collect())
    }
}
