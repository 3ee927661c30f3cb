//! Makes one token request with `azure_identity`.
//!
//! Each request gets a new credential of the library, which bypasses its cache and picks up rotated files.

use std::sync::Arc;

use azure_core::cloud::CustomConfiguration;
use azure_core::credentials::TokenCredential;
use azure_core::http::{ClientMethodOptions, ClientOptions, RetryOptions, Transport};
use azure_identity::{
    ClientAssertion, ClientAssertionCredential, ClientAssertionCredentialOptions, ClientSecretCredential,
    ClientSecretCredentialOptions, ManagedIdentityCredential, ManagedIdentityCredentialOptions, UserAssignedId,
};
use connector_amqp10::AccessToken;
use connector_api::Secret;
use mqbridge_tls::Advice;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use url::Url;

use crate::error::{SettingsError, TokenError};
use crate::settings::{Application, Method, SecretSource};
use crate::transport::{Client, Destination};

/// The same in all of Azure's clouds.
const SCOPE: &str = "https://servicebus.azure.net/.default";

pub(crate) struct Credential {
    method: Method,
    destination: Destination,
    /// Held by the thread that reads the files, so that a blocked read occupies one thread however often it is retried.
    reading: Arc<Mutex<()>>,
}

impl Credential {
    pub(crate) fn new(method: Method) -> Result<Self, SettingsError> {
        let url = |text: &str, scheme| Url::parse(text).ok().filter(|url| url.scheme() == scheme);
        let destination = match &method {
            Method::ClientSecret(application, _) | Method::WorkloadIdentity(application, _) => {
                let host = url(&application.authority_host, "https").ok_or(SettingsError::AuthorityHost)?;
                Destination::login_host(&host, application.proxy.as_ref())?
            }
            Method::ManagedIdentity { client_id, metadata_host } => {
                let host = metadata_host.as_ref().map(|host| url(host, "http").ok_or(SettingsError::MetadataHost));
                let destination = Destination::MetadataService { host: host.transpose()? };
                managed_identity(client_id.as_ref(), &destination)
                    .map_err(|error| SettingsError::ManagedIdentity(error.to_string()))?;
                destination
            }
        };
        Ok(Self { method, destination, reading: Arc::default() })
    }

    /// Names the source of the tokens, for messages.
    pub(crate) fn issuer(&self) -> String {
        match &self.method {
            Method::ClientSecret(application, _) | Method::WorkloadIdentity(application, _) => {
                format!("Entra ID at {}", application.authority_host)
            }
            Method::ManagedIdentity { .. } => "the managed identity service".to_owned(),
        }
    }

    pub(crate) const fn network_remedy(&self) -> &'static str {
        self.destination.network_remedy()
    }

    pub(crate) async fn request(&self) -> Result<AccessToken, TokenError> {
        let credential: Arc<dyn TokenCredential> = match &self.method {
            Method::ClientSecret(application @ Application { tenant_id, client_id, .. }, source) => {
                let (secret, client_options) = self.read_files(application, source).await?;
                let options = Some(ClientSecretCredentialOptions { client_options });
                ClientSecretCredential::new(tenant_id, client_id.clone(), secret.expose().to_owned().into(), options)?
            }
            // `WorkloadIdentityCredential` is the same request, but reads the file on the calling thread.
            Method::WorkloadIdentity(application @ Application { tenant_id, client_id, .. }, source) => {
                let (secret, client_options) = self.read_files(application, source).await?;
                let options = Some(ClientAssertionCredentialOptions { client_options });
                ClientAssertionCredential::new(tenant_id.clone(), client_id.clone(), FederatedToken(secret), options)?
            }
            Method::ManagedIdentity { client_id, .. } => managed_identity(client_id.as_ref(), &self.destination)?,
        };
        let token = credential.get_token(&[SCOPE], None).await?;
        let expires_at = (token.expires_on.unix_timestamp_nanos() / 1_000_000) as i64;
        Ok(AccessToken::jwt(Secret::new(token.token.secret()), expires_at))
    }

    /// Reads the secret and the CA certificates.
    async fn read_files(
        &self,
        application: &Application,
        source: &SecretSource,
    ) -> Result<(Secret, ClientOptions), TokenError> {
        let (source, ca_file) = (Arc::clone(source), application.ca_file.clone());
        let reading = Arc::clone(&self.reading).lock_owned().await;
        let read = spawn_blocking(move || {
            let _reading = reading;
            let tls = mqbridge_tls::client_config(ca_file.as_deref(), None).map_err(|error| {
                let Advice { cause, remedy, .. } = Advice::of_files(&error, "entra");
                TokenError::new(cause, remedy)
            });
            Ok::<_, TokenError>((source().map_err(|why| TokenError::new(why, "correct the file"))?, tls?))
        });
        let (secret, tls) =
            read.await.map_err(|error| TokenError::new(error.to_string(), "wait for the next attempt"))??;
        let mut cloud = CustomConfiguration::default();
        cloud.authority_host.clone_from(&application.authority_host);
        let options = client_options(Client { destination: self.destination.clone(), tls: Some(tls) });
        Ok((secret, ClientOptions { cloud: Some(Arc::new(cloud.into())), ..options }))
    }
}

fn managed_identity(
    client_id: Option<&String>,
    destination: &Destination,
) -> azure_core::Result<Arc<ManagedIdentityCredential>> {
    ManagedIdentityCredential::new(Some(ManagedIdentityCredentialOptions {
        user_assigned_id: client_id.cloned().map(UserAssignedId::ClientId),
        client_options: client_options(Client { destination: destination.clone(), tls: None }),
    }))
}

/// The connector retries, so the library must not.
fn client_options(client: Client) -> ClientOptions {
    let transport = Some(Transport::new(Arc::new(client)));
    ClientOptions { transport, retry: RetryOptions::none(), ..ClientOptions::default() }
}

#[derive(Debug)]
struct FederatedToken(Secret);

#[async_trait::async_trait]
impl ClientAssertion for FederatedToken {
    async fn secret(&self, _: Option<ClientMethodOptions<'_>>) -> azure_core::Result<String> {
        Ok(self.0.expose().to_owned())
    }
}
