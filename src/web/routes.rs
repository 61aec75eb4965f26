//! The table of routes: which handler answers a method and a path.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use hyper::Method;
use percent_encoding::percent_decode_str;

use crate::error::Error;
use crate::refusals::{self, Subject};
use crate::request::Request;
use crate::response::Response;
use crate::rights::{On, Right};
use klamm_base::metadata::access::AclOperation;
use klamm_base::metrics::http::Part;

type Handler = Box<dyn Fn(Request) -> BoxFuture<'static, Result<Response, Error>> + Send + Sync>;
type RightsCheck = fn(&Request) -> Result<(), Error>;

/// What a route does, and so what the audit log must have of it. The records come from the Kafka requests of its handler,
/// or from the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Changes nothing. Only the reading of records can be an access.
    Reading,
    /// The result of the login.
    Login,
    /// The daily work of a consumer.
    Routine,
    /// Writes records, which can be an access.
    Producing,
    /// A record of the change.
    Change,
}

pub struct Route {
    pub method: Method,
    pub class: Class,
    /// With `{name}` for a variable part, without the prefix.
    pub path: &'static str,
    /// The first of the prefixes of its section is the documented one.
    pub prefixes: &'static [&'static str],
    pub part: Part,
    /// The `Content-Type` of errors, and of responses whose handler sets none.
    pub media_type: &'static str,
    /// Served without a login. It must reveal nothing about the cluster.
    pub is_public: bool,
    /// Checks rights that [`needs`](Self::needs) cannot express, before the body is read.
    pub check_rights: Option<RightsCheck>,
    /// Set if the body has records and may be large: the parameter of the path that names their topic.
    pub records_for: Option<&'static str>,
    rights: Vec<Right>,
    handler: Handler,
}

impl Route {
    /// A caller without this right is refused before the body is read, with the name of the right.
    pub fn needs(&mut self, operation: AclOperation, on: On) -> &mut Self {
        self.rights.push(Right { operation, on });
        self
    }

    /// Whether it changes anything. `console.read.only` then refuses it.
    pub fn has_effect(&self) -> bool {
        !matches!(self.class, Class::Reading | Class::Login)
    }

    pub async fn answer(&self, mut request: Request) -> Result<Response, Error> {
        for right in &self.rights {
            right.check(&request)?;
        }
        if let Some(check_rights) = self.check_rights {
            check_rights(&request)?;
        }
        request.body.topic = self.records_for.map(|it| request.param(it).into());
        let explain = |error, right: &Right| right.explain(error);
        let caller = request.caller.clone();
        let names = ["subject", "topic_name", "topic"];
        let name = names.iter().find_map(|it| request.optional_param(it));
        let name = name.map(str::to_owned);
        let answered = (self.handler)(request).await;
        if let Err(error) = &answered {
            let subject = Subject {
                part: self.part,
                method: self.method.as_str(),
                path: self.path,
                name: name.as_deref(),
                is_producing: self.class == Class::Producing,
            };
            refusals::report(&caller.session, &subject, error);
        }
        answered.map_err(|error| self.rights.iter().fold(error, explain))
    }
}

#[derive(Default)]
pub struct Routes {
    all: Vec<Route>,
    /// The routes of each path, as indexes into `all`.
    paths: Vec<Vec<usize>>,
    /// Both have indexes into `paths`.
    by_pattern: HashMap<String, usize>,
    router: matchit::Router<usize>,
}

/// Adds routes that share a state, a media type and prefixes.
pub struct Section<'a, S> {
    pub routes: &'a mut Routes,
    pub part: Part,
    pub media_type: &'static str,
    /// Every path exists after each of these. `&[""]` is no prefix.
    pub prefixes: &'static [&'static str],
    pub state: Arc<S>,
}

pub struct Found<'a> {
    pub route: &'a Route,
    pub params: Vec<(&'static str, String)>,
}

impl<S: Send + Sync + 'static> Section<'_, S> {
    /// # Panics
    /// If the route conflicts with another one.
    pub fn add<F: Future<Output = Result<Response, Error>> + Send + 'static>(
        &mut self,
        method: Method,
        path: &'static str,
        class: Class,
        handler: fn(Arc<S>, Request) -> F,
    ) -> &mut Route {
        let state = self.state.clone();
        self.routes.add(Route {
            method,
            class,
            path,
            prefixes: self.prefixes,
            part: self.part,
            media_type: self.media_type,
            is_public: false,
            check_rights: None,
            records_for: None,
            rights: Vec::new(),
            handler: Box::new(move |request| Box::pin(handler(state.clone(), request))),
        })
    }
}

impl Routes {
    fn add(&mut self, route: Route) -> &mut Route {
        for prefix in route.prefixes {
            let pattern = format!("{prefix}{}", route.path);
            let place = *self.by_pattern.entry(pattern.clone()).or_insert_with(|| {
                let inserted = self.router.insert(&pattern, self.paths.len());
                inserted.unwrap_or_else(|error| panic!("{pattern}: {error}"));
                self.paths.push(Vec::new());
                self.paths.len() - 1
            });
            let is_same = |other: &usize| self.all[*other].method == route.method;
            assert!(!self.paths[place].iter().any(is_same), "{pattern} twice");
            self.paths[place].push(self.all.len());
        }
        self.all.push_mut(route)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Route> {
        self.all.iter()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Route> {
        self.all.iter_mut()
    }

    /// The error has the methods that the path allows; none if it is unknown. HEAD finds the route of
    /// GET.
    pub fn find(&self, method: &Method, path: &str) -> Result<Found<'_>, Vec<&Route>> {
        let plain = path.strip_suffix('/').filter(|it| !it.is_empty());
        let matched = self.router.at(plain.unwrap_or(path));
        let matched = matched.map_err(|_| Vec::new())?;
        let routes = || self.paths[*matched.value].iter().map(|at| &self.all[*at]);
        let is_head = |route: &Route| {
            method == Method::HEAD && route.method == Method::GET && !route.has_effect()
        };
        let route = routes().find(|route| route.method == method || is_head(route));
        let route = route.ok_or_else(|| routes().collect::<Vec<_>>())?;
        let patterns = route.prefixes.iter().chain([&route.path]);
        let names = patterns.flat_map(|pattern| pattern.split('/'));
        let names = names.filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let params = names.filter_map(|name| {
            let value = percent_decode_str(matched.params.get(name)?);
            Some((name, value.decode_utf8_lossy().into_owned()))
        });
        let params = params.collect();
        Ok(Found { route, params })
    }
}
