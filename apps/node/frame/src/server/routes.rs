//! A feature's route table. No route can be added without a role and a limit on its body.

use std::{collections::BTreeMap, sync::Arc};

use aether_mesh::access::Role;
use axum::{Router, extract::DefaultBodyLimit, middleware};
use utoipa::ToSchema;
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter, UtoipaMethodRouterExt as _};

use super::{RouterState, auth::Auth, form, memory, openapi, spelling};

/// Maximum size in bytes of a call's JSON arguments, or of one write to a map or document.
const MAX_ARGUMENTS: usize = 4 << 20;

/// A group of operations in the OpenAPI document.
#[derive(Debug)]
pub struct Tag {
    pub name: &'static str,
    pub description: &'static str,
    /// The errors that the tag's operations have in common, each as a condition, a status and a
    /// description.
    pub errors: &'static [(When, &'static str, &'static str)],
}

impl Tag {
    /// Creates a tag whose operations have no errors in common.
    pub const fn new(name: &'static str, description: &'static str) -> Self {
        Self { name, description, errors: &[] }
    }

    /// Creates a tag for routes whose path selects a resource by name or id, and which can thus
    /// fail with 404 or 409.
    pub const fn of_resources(name: &'static str, description: &'static str) -> Self {
        let errors = &[
            (When::PathHasName, "404", "Not found."),
            (When::PathHasName, "409", "The name is ambiguous, or the resource is closed."),
        ];
        Self { name, description, errors }
    }
}

/// The operations that can fail with one of a tag's errors.
#[derive(Clone, Copy, Debug)]
pub enum When {
    Always,
    PathHasName,
    HasBody,
}

/// The request body and preconditions that a route accepts.
#[derive(Clone, Copy, Debug)]
pub struct Input {
    /// The maximum size in bytes; `None` if the handler streams the body.
    pub limit: Option<usize>,
    reserves_memory: bool,
    is_file: bool,
    pub(super) is_conditional: bool,
}

impl Input {
    /// No body, or a small JSON document.
    pub(crate) const SMALL: Self = Self::up_to(16 << 10);
    /// A large body, such as a value or call arguments. It counts against the node's memory limit
    /// while it is handled.
    pub const LARGE: Self = Self { reserves_memory: true, ..Self::up_to(MAX_ARGUMENTS) };
    /// A body of any length, which the handler streams.
    pub const STREAMED: Self = Self { limit: None, ..Self::SMALL };

    /// A body of at most this many bytes.
    pub const fn up_to(bytes: usize) -> Self {
        Self { limit: Some(bytes), reserves_memory: false, is_file: false, is_conditional: false }
    }

    /// Also accepts the body as the only file of a multipart form.
    pub const fn or_form(self) -> Self {
        Self { is_file: true, ..self }
    }

    /// Documents that the handler evaluates `If-Match` and `If-None-Match`.
    pub const fn conditional(self) -> Self {
        Self { is_conditional: true, ..self }
    }
}

/// A row of the route table.
#[derive(Clone, Debug)]
pub struct Route {
    /// The method, in lower case.
    pub method: &'static str,
    pub path: String,
    /// The required role, or `None` if no token is needed.
    pub role: Option<Role>,
    pub input: Input,
    pub(super) tag: &'static Tag,
}

/// The routes of one feature.
pub struct Routes {
    tag: &'static Tag,
    by_role: BTreeMap<Option<Role>, OpenApiRouter<RouterState>>,
    pub(super) table: Vec<Route>,
    /// The path prefixes of web pages.
    pub(super) pages: Vec<&'static str>,
}

/// The result of `utoipa_axum::routes!`.
type Handlers = UtoipaMethodRouter<RouterState>;

impl Routes {
    /// Creates an empty route table. Routes added to it get the given OpenAPI tag.
    pub const fn new(tag: &'static Tag) -> Self {
        Self { tag, by_role: BTreeMap::new(), table: Vec::new(), pages: Vec::new() }
    }

    /// Sets the tag of the routes that follow.
    pub fn tag(self, tag: &'static Tag) -> Self {
        Self { tag, ..self }
    }

    /// Adds routes that need no token.
    pub fn public(self, handlers: Handlers) -> Self {
        self.add(None, Input::SMALL, handlers)
    }

    /// Adds routes that only read.
    pub fn reader(self, handlers: Handlers) -> Self {
        self.with(Role::Reader, Input::SMALL, handlers)
    }

    /// Adds routes that require the writer role: they send to the mesh or store content. They
    /// accept only a small body.
    pub fn writer(self, handlers: Handlers) -> Self {
        self.with(Role::Writer, Input::SMALL, handlers)
    }

    /// Adds routes that require the admin role: they change the node's peers or memberships, delete
    /// data, or access local files. They accept only a small body.
    pub fn admin(self, handlers: Handlers) -> Self {
        self.with(Role::Admin, Input::SMALL, handlers)
    }

    /// Adds routes with any role and input.
    pub fn with(self, role: Role, input: Input, handlers: Handlers) -> Self {
        self.add(Some(role), input, handlers)
    }

    /// Registers a schema that only parameters use, since such schemas aren't collected
    /// automatically.
    pub fn schema<T: ToSchema>(mut self) -> Self {
        let openapi = self.by_role.entry(None).or_default().get_openapi_mut();
        openapi.components.get_or_insert_default().schemas.insert(T::name().into(), T::schema());
        self
    }

    /// Adds static web pages under a path. They need no token, and other sites may link to them.
    /// With the prefix `/`, other sites may link to the root alone.
    pub fn pages(mut self, prefix: &'static str, pages: Router<RouterState>) -> Self {
        self.pages.push(prefix);
        let public = self.by_role.entry(None).or_default();
        *public = std::mem::take(public).merge(pages.into());
        self
    }

    /// Changes the routers of the routes so far, as to add a layer inside the check of roles.
    pub fn map(
        mut self,
        change: impl Fn(OpenApiRouter<RouterState>) -> OpenApiRouter<RouterState>,
    ) -> Self {
        for router in self.by_role.values_mut() {
            *router = change(std::mem::take(router));
        }
        self
    }

    fn add(mut self, role: Option<Role>, input: Input, mut handlers: Handlers) -> Self {
        let mut expected = Vec::new();
        for (path, item) in &mut handlers.1.paths {
            for (method, operation) in openapi::operations(item) {
                expected.extend(spelling::Expected::of(method, operation, input.limit.is_none()));
                self.table.push(Route { method, path: path.clone(), role, input, tag: self.tag });
            }
        }
        if !expected.is_empty() {
            let expected: Arc<[_]> = expected.into();
            handlers =
                handlers.layer(middleware::map_request_with_state(expected, spelling::normalize));
        }
        if input.is_file {
            handlers = handlers.layer(middleware::from_fn(form::single_file));
        }
        let limit = input.limit.map_or_else(DefaultBodyLimit::disable, DefaultBodyLimit::max);
        handlers = handlers.layer(limit);
        if input.reserves_memory {
            handlers = handlers.layer(middleware::from_fn(memory::reserve_request));
        }
        let router = self.by_role.entry(role).or_default();
        *router = std::mem::take(router).routes(handlers);
        self
    }

    /// Returns a router that checks no role.
    pub(super) fn unguarded(&self) -> Router<RouterState> {
        self.by_role.values().cloned().fold(Router::new(), Router::merge)
    }

    /// Returns a router in which each route checks for its required role.
    pub(super) fn into_router(self, auth: &Auth) -> OpenApiRouter<RouterState> {
        let guarded = self.by_role.into_iter().map(|(role, router)| match role {
            Some(role) => auth.require(role, router),
            None => router,
        });
        guarded.fold(OpenApiRouter::default(), OpenApiRouter::merge)
    }
}
