//! Credentials that a cloud issues to a workload. The `object_store` crate fetches and renews them.
//!
//! The library has fixed addresses for the services of ECS and Google. To use another address, a
//! client is built only for its credential provider, and all its requests go to that address.

use async_trait::async_trait;
use keld_config::Secret;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, AwsCredentialProvider};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::{
    self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::gcp::{GcpCredentialProvider, GoogleCloudStorageBuilder};
use object_store::{ClientOptions, RetryConfig};

use crate::http_client::StoreHttp;

/// Credentials for Azure Blob Storage other than the account key.
#[derive(Clone, Debug)]
pub enum AzureIdentity {
    /// A shared access signature, as the query string that Azure issues.
    Sas(Secret),
    /// Microsoft Entra Workload ID, as for a Kubernetes service account.
    Workload {
        /// The ID of the application.
        client_id: String,
        /// The ID of the application's tenant.
        tenant_id: String,
        /// The path of the federated token, which is read again at each renewal.
        token_file: String,
        /// The URL of Microsoft Entra ID, or `None` for that of the public cloud.
        authority: Option<String>,
    },
    /// The managed identity of the machine.
    Managed {
        /// The ID of a user-assigned identity, or `None` for the system-assigned one.
        client_id: Option<String>,
        /// The whole URL of the token request, or `None` for the instance metadata service.
        token_url: Option<String>,
    },
}

impl AzureIdentity {
    /// The configured URL of the service that issues tokens.
    pub(crate) fn service_url(&self) -> Option<&str> {
        match self {
            Self::Sas(_) => None,
            Self::Workload { authority, .. } => authority.as_deref(),
            Self::Managed { token_url, .. } => token_url.as_deref(),
        }
    }

    /// Names the type of credentials too, so that the library never falls back to another one.
    pub(crate) fn configure(&self, mut builder: MicrosoftAzureBuilder) -> MicrosoftAzureBuilder {
        match self {
            Self::Sas(token) => builder
                .with_credential_type("sas_token")
                .with_config(AzureConfigKey::SasKey, token.reveal()),
            Self::Workload { client_id, tenant_id, token_file, authority } => {
                if let Some(url) = authority {
                    builder = builder.with_authority_host(url.trim_end_matches('/'));
                }
                builder
                    .with_credential_type("workload_identity")
                    .with_client_id(client_id)
                    .with_tenant_id(tenant_id)
                    .with_federated_token_file(token_file)
            }
            Self::Managed { client_id, token_url } => {
                if let Some(id) = client_id {
                    builder = builder.with_client_id(id);
                }
                if let Some(url) = token_url {
                    builder = builder.with_msi_endpoint(url);
                }
                builder.with_credential_type("managed_identity")
            }
        }
    }
}

/// The HTTP client of a credential provider.
#[derive(Clone, Debug)]
pub(crate) struct CredentialService {
    pub(crate) http: StoreHttp,
    /// Replaces the scheme, host and port of every request. It does not end in a slash.
    pub(crate) url: Option<String>,
}

impl CredentialService {
    /// The credentials that the agent of ECS or of EKS Pod Identity serves at `path`.
    pub(crate) fn aws_container(
        self,
        path: &str,
        token_file: Option<&str>,
    ) -> object_store::Result<AwsCredentialProvider> {
        let builder = AmazonS3Builder::new().with_bucket_name("unused").with_retry(no_retries());
        let builder = match token_file {
            None => builder.with_config(AmazonS3ConfigKey::ContainerCredentialsRelativeUri, path),
            Some(file) => builder
                .with_config(
                    AmazonS3ConfigKey::ContainerCredentialsFullUri,
                    format!("http://localhost{path}"),
                )
                .with_config(AmazonS3ConfigKey::ContainerAuthorizationTokenFile, file),
        };
        Ok(builder.with_http_connector(self).build()?.credentials().clone())
    }

    /// The credentials of `gcloud auth application-default login` if there are any, or else those
    /// of Google's metadata server.
    pub(crate) fn google(self) -> object_store::Result<GcpCredentialProvider> {
        let builder = GoogleCloudStorageBuilder::new()
            .with_bucket_name("unused")
            .with_retry(no_retries())
            .with_http_connector(self);
        Ok(builder.build()?.credentials().clone())
    }
}

impl HttpConnector for CredentialService {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<client::HttpClient> {
        Ok(client::HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for CredentialService {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if let Some(url) = &self.url {
            let path = request.uri().path_and_query().map_or("/", |path| path.as_str());
            let uri = format!("{url}{path}").parse::<http::Uri>();
            *request.uri_mut() =
                uri.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        }
        self.http.call(request).await
    }
}

/// Turns the library's retries off, because [`StoreHttp`] retries.
pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}
