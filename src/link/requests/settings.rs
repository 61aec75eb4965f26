//! The settings of a link after a request. Pure.

use klamm_base::metadata::links::Link;
use klamm_client::link::selection::Selection;
use klamm_protocol::links::AlterLinksRequest;

const MAX_SERVERS: usize = 100;

/// `before` is `None` for a new link.
pub fn altered(before: Option<&Link>, request: &AlterLinksRequest) -> Result<Link, String> {
    fn set<T: Clone>(setting: &mut T, asked: &Option<T>) {
        if let Some(asked) = asked {
            setting.clone_from(asked);
        }
    }

    let mut link = before.cloned().unwrap_or_default();
    if before.is_none() {
        link.groups.included.push(".*".into());
    }
    // Otherwise an administrator could collect the password with a server of their own.
    let has_new_address = request
        .servers
        .iter()
        .flatten()
        .any(|it| !link.servers.contains(it));
    if has_new_address && request.login.is_none() && !link.login.0.is_empty() {
        return Err("After a change of the address, the credentials must be given again. Add --client-config.".into());
    }
    set(&mut link.servers, &request.servers);
    set(&mut link.login, &request.login);
    set(&mut link.topics.included, &request.topics);
    set(&mut link.topics.excluded, &request.excluded_topics);
    set(&mut link.groups.included, &request.groups);
    set(&mut link.groups.excluded, &request.excluded_groups);
    set(&mut link.rate, &request.rate);
    set(&mut link.is_paused, &request.is_paused);
    set(&mut link.forwards_writes, &request.forwards_writes);
    if !(1..=MAX_SERVERS).contains(&link.servers.len()) || link.rate < 0 {
        return Err(format!(
            "A link needs 1 to {MAX_SERVERS} addresses, and a rate that is not negative."
        ));
    }
    Selection::of_topics(&link.topics)?;
    Selection::of_groups(&link.groups)?;
    Ok(link)
}

/// Other changes must also work while the source is lost.
pub fn needs_check(before: &Link, after: &Link) -> bool {
    (&before.servers, &before.login, &before.topics)
        != (&after.servers, &after.login, &after.topics)
        || (after.forwards_writes && !before.forwards_writes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::metadata::links::Login;

    #[test]
    fn the_stored_login_never_goes_to_a_new_address() {
        let before = Link {
            servers: vec!["a:1".into(), "b:1".into()],
            login: Login([("sasl.secret".into(), "x".into())].into()),
            ..Link::default()
        };
        let request = |server: &str, login| AlterLinksRequest {
            servers: Some(vec![server.into()]),
            login,
            ..Default::default()
        };
        assert!(altered(Some(&before), &request("c:1", None)).is_err());
        assert_eq!(
            altered(Some(&before), &request("b:1", None)).unwrap().login,
            before.login
        );
        assert_eq!(
            altered(Some(&before), &request("c:1", Some(Login::default())))
                .unwrap()
                .login,
            Login::default()
        );
    }
}
