//! Client methods for people and keepers. Those that wait for other nodes have no timeout.

use aether_mesh::{Multiaddr, PeerId};
use reqwest::RequestBuilder;

use super::{
    LinkCode, LinkRequest, NewLink, NewPerson, Person, PersonCreated, PersonRecovery, SpaceReport,
    WORDS_HEADER,
};
use crate::client::{Client, ClientError, TIMEOUT};

/// Adds recovery words to a request.
pub(crate) fn with_words(request: RequestBuilder, words: &str) -> RequestBuilder {
    request.header(WORDS_HEADER, words.split_whitespace().collect::<Vec<_>>().join(" "))
}

impl Client {
    /// Returns the person whose device the node is.
    pub async fn person(&self) -> Result<Person, ClientError> {
        self.json(self.get("/v1/person").timeout(TIMEOUT)).await
    }

    /// Creates a person with the node as their first device.
    pub async fn create_person(
        &self,
        name: &str,
        device: Option<&str>,
    ) -> Result<PersonCreated, ClientError> {
        let body = NewPerson { name: name.to_owned(), device: device.map(str::to_owned) };
        self.json(self.http.post(self.path(["v1", "person"])?).json(&body)).await
    }

    /// Returns a code for a new device, or for a keeper.
    pub async fn link_code(&self, words: &str, keeper: bool) -> Result<LinkCode, ClientError> {
        let request =
            self.http.post(self.path(["v1", "person", "links"])?).json(&NewLink { keeper });
        self.json(with_words(request, words).timeout(TIMEOUT)).await
    }

    /// Makes the node a device of the person who made a code.
    pub async fn join_person(&self, code: &str, name: Option<&str>) -> Result<Person, ClientError> {
        let body = LinkRequest { code: code.to_owned(), name: name.map(str::to_owned) };
        self.json(self.http.post(self.path(["v1", "person", "join"])?).json(&body)).await
    }

    /// Makes the node a device of the words' person, and brings back their spaces.
    pub async fn recover_person(
        &self,
        words: &str,
        name: Option<&str>,
        addresses: &[Multiaddr],
    ) -> Result<Vec<SpaceReport>, ClientError> {
        let body = PersonRecovery { name: name.map(str::to_owned), addresses: addresses.to_vec() };
        let request = self.http.post(self.path(["v1", "person", "recover"])?).json(&body);
        self.json(with_words(request, words)).await
    }

    /// Removes one of the person's devices or keepers for good.
    pub async fn remove_person_node(
        &self,
        words: &str,
        node: &PeerId,
        force: bool,
    ) -> Result<Vec<SpaceReport>, ClientError> {
        let mut url = self.path(["v1", "person", "nodes", &node.to_string()])?;
        url.query_pairs_mut().append_pair("force", &force.to_string());
        self.json(with_words(self.http.delete(url), words)).await
    }

    /// Takes the space with this id off the person's list, so that keepers delete it.
    pub async fn forget_person_space(&self, words: &str, id: &str) -> Result<(), ClientError> {
        let request = self.http.delete(self.path(["v1", "person", "spaces", id])?);
        self.send(with_words(request, words)).await.map(drop)
    }

    /// Lists the people whose keeper the node is.
    pub async fn kept_people(&self) -> Result<Vec<Person>, ClientError> {
        self.json(self.get("/v1/keeper/people").timeout(TIMEOUT)).await
    }

    /// Makes the node a keeper of the person who made a code.
    pub async fn keep_person(&self, code: &str, name: Option<&str>) -> Result<Person, ClientError> {
        let body = LinkRequest { code: code.to_owned(), name: name.map(str::to_owned) };
        self.json(self.http.post(self.path(["v1", "keeper", "people"])?).json(&body)).await
    }

    /// Stops keeping a person's spaces, and deletes them.
    pub async fn stop_keeping(&self, person: &PeerId) -> Result<(), ClientError> {
        let url = self.path(["v1", "keeper", "people", &person.to_string()])?;
        self.send(self.http.delete(url)).await.map(drop)
    }
}
