//! Client methods for web apps.

use std::time::Duration;

use reqwest::{Method, Url};

use super::{App, AppDoor, AppInvite, AppLink, AppSource, AppTicket, AppVisitor};
use crate::client::{Client, ClientError, TIMEOUT};

impl Client {
    /// Lists the node's apps.
    pub async fn apps(&self) -> Result<Vec<App>, ClientError> {
        self.json(self.get("/v1/apps").timeout(TIMEOUT)).await
    }

    /// Returns an app.
    pub async fn app(&self, app: &str) -> Result<App, ClientError> {
        self.json(self.request(Method::GET, &["apps", app], &[])?.timeout(TIMEOUT)).await
    }

    /// Serves an app of the node's own, or replaces its files. The node remembers `project`.
    pub async fn serve_app(
        &self,
        app: &str,
        source: &AppSource,
        project: Option<&str>,
    ) -> Result<App, ClientError> {
        let mut url = self.path(["v1", "apps", app])?;
        url.query_pairs_mut().extend_pairs(project.map(|project| ("project", project)));
        self.json(self.http.put(url).json(source).timeout(TIMEOUT)).await
    }

    /// Returns a ticket for an app's files, and for all that it is granted.
    pub async fn publish_app(&self, app: &str) -> Result<AppTicket, ClientError> {
        self.json(self.request(Method::POST, &["apps", app, "ticket"], &[])?.timeout(TIMEOUT)).await
    }

    /// Like [`publish_app`](Self::publish_app), but also withdraws the files of earlier releases.
    pub async fn publish_app_dropping_previous(&self, app: &str) -> Result<AppTicket, ClientError> {
        let request =
            self.request(Method::POST, &["apps", app, "ticket"], &[("drop_previous", &true)])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Returns the link by which other nodes get an app's releases.
    pub async fn app_link(&self, app: &str) -> Result<AppLink, ClientError> {
        self.json(self.request(Method::GET, &["apps", app, "link"], &[])?.timeout(TIMEOUT)).await
    }

    /// Keeps an app at its current release.
    pub async fn unfollow_app(&self, app: &str) -> Result<App, ClientError> {
        let request = self.request(Method::DELETE, &["apps", app, "following"], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Denies what an app asks for, until it is granted.
    pub async fn deny_app(&self, app: &str, what: &str) -> Result<App, ClientError> {
        let request = self.request(Method::PUT, &["apps", app, "denials", what], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Fetches and serves the app of a ticket, or follows that of a link.
    pub async fn open_app(&self, ticket: &str, name: Option<&str>) -> Result<App, ClientError> {
        let body = AppTicket { ticket: ticket.to_owned(), name: name.map(str::to_owned) };
        self.json(self.request(Method::POST, &["apps"], &[])?.json(&body)).await
    }

    /// Lets an app use something, such as `space:notes`.
    pub async fn grant_app(&self, app: &str, what: &str, write: bool) -> Result<App, ClientError> {
        let path = ["apps", app, "grants", what];
        let request = self.request(Method::PUT, &path, &[("read_only", &!write)])?;
        self.json(request.timeout(2 * TIMEOUT)).await
    }

    /// Takes a grant back.
    pub async fn revoke_app_grant(&self, app: &str, what: &str) -> Result<App, ClientError> {
        let request = self.request(Method::DELETE, &["apps", app, "grants", what], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Invites a visitor to an app, for a time or until the invite is revoked.
    pub async fn invite_to_app(
        &self,
        app: &str,
        guest: &str,
        write: bool,
        valid: Option<Duration>,
    ) -> Result<AppInvite, ClientError> {
        self.put_invite(self.path(["v1", "apps", app, "invites", guest])?, write, valid).await
    }

    /// Returns a link that makes up to `uses` guests, who choose their names.
    pub async fn invite_group_to_app(
        &self,
        app: &str,
        group: &str,
        uses: u32,
        write: bool,
        valid: Option<Duration>,
    ) -> Result<AppInvite, ClientError> {
        let mut url = self.path(["v1", "apps", app, "invites", group])?;
        url.query_pairs_mut().append_pair("uses", &uses.to_string());
        self.put_invite(url, write, valid).await
    }

    async fn put_invite(
        &self,
        mut url: Url,
        write: bool,
        valid: Option<Duration>,
    ) -> Result<AppInvite, ClientError> {
        let valid = valid.map(|time| ("valid_seconds", time.as_secs().to_string()));
        url.query_pairs_mut().append_pair("read_only", &(!write).to_string()).extend_pairs(valid);
        self.json(self.http.put(url).timeout(TIMEOUT)).await
    }

    /// Revokes a visitor's invite.
    pub async fn revoke_app_invite(&self, app: &str, guest: &str) -> Result<App, ClientError> {
        let request = self.request(Method::DELETE, &["apps", app, "invites", guest], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Removes a guest or a visitor, and the values and files that they wrote.
    pub async fn erase_app_guest(&self, app: &str, guest: &str) -> Result<App, ClientError> {
        let path = ["apps", app, "invites", guest];
        self.json(self.request(Method::DELETE, &path, &[("erase", &true)])?).await
    }

    /// Opens an app's public door, or changes its terms.
    pub async fn open_app_door(&self, app: &str, door: &AppDoor) -> Result<App, ClientError> {
        let request = self.request(Method::PUT, &["apps", app, "door"], &[])?;
        self.json(request.json(door).timeout(TIMEOUT)).await
    }

    /// Shuts an app's public door.
    pub async fn shut_app_door(&self, app: &str) -> Result<App, ClientError> {
        self.json(self.request(Method::DELETE, &["apps", app, "door"], &[])?.timeout(TIMEOUT)).await
    }

    /// Lists the visitors who have signed up.
    pub async fn app_visitors(&self, app: &str) -> Result<Vec<AppVisitor>, ClientError> {
        self.json(self.request(Method::GET, &["apps", app, "visitors"], &[])?.timeout(TIMEOUT))
            .await
    }

    /// Sets whether guests change only their own keys in an app's maps with this name.
    pub async fn protect_app_map(
        &self,
        app: &str,
        map: &str,
        is_protected: bool,
    ) -> Result<App, ClientError> {
        let method = if is_protected { Method::PUT } else { Method::DELETE };
        let request = self.request(method, &["apps", app, "protected", map], &[])?;
        self.json(request.timeout(TIMEOUT)).await
    }

    /// Stops serving an app.
    pub async fn remove_app(&self, app: &str) -> Result<(), ClientError> {
        self.done(self.request(Method::DELETE, &["apps", app], &[])?).await
    }
}
