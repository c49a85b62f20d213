//! Which names this edge can serve for a site. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use crate::edge::{NameState, NameStates, Obstacle};

/// How the names of this node lead to one of its sites.
#[derive(Clone, Debug, Default)]
pub(super) struct SiteNames {
    /// The names that the settings give the site.
    pub(super) own: BTreeSet<String>,
    /// The node's names that are to get a certificate.
    pub(super) domains: Arc<BTreeSet<String>>,
    /// For the first site, the names that lead to the node's other sites.
    pub(super) foreign: BTreeSet<String>,
    /// Whether the site gets the requests for all other names.
    pub(super) is_first: bool,
    /// Whether the edge has addresses for DNS answers.
    pub(super) is_in_dns: bool,
}

/// How visitors' TLS connections end at this edge.
#[derive(Clone, Copy)]
pub(super) enum Tls<'a> {
    /// At a proxy in front of the edge, if there are any.
    Elsewhere,
    /// Nowhere: visitors reach the edge directly, and it speaks only plain HTTP.
    Off,
    Here {
        /// Whether a handshake for a name gets a valid certificate.
        covers: &'a dyn Fn(&str) -> bool,
        /// Whether the edge has any certificate that hasn't expired.
        has_any: bool,
    },
}

impl SiteNames {
    /// Judges this edge's own names, and those of the `others`, each given with whether another
    /// edge has a certificate for it. A name that another edge gives to a further site, as it says
    /// in `further`, belongs to that site.
    pub(super) fn judge(
        &self,
        others: &BTreeMap<String, bool>,
        further: &BTreeSet<String>,
        tls: Tls<'_>,
    ) -> NameStates {
        let covers = |name: &str| matches!(tls, Tls::Here { covers, .. } if covers(name));
        let lacks = |name: &str| !(covers(name) || matches!(tls, Tls::Elsewhere));
        let mut certified = others.iter().filter(|(_, is_certified)| **is_certified);
        // A name that no edge has a certificate for is the target of a CNAME, and its visitors ask
        // for one of the others. Or the site doesn't use HTTPS.
        let lacks_for_alias = matches!(tls, Tls::Here { has_any: false, .. })
            || certified.any(|(name, _)| lacks(name));
        let judge = |name: &String| {
            let is_own = self.own.contains(name);
            let needs_own = self.domains.contains(name) || others.get(name) == Some(&true);
            let obstacle = if further.contains(name) || !(is_own || self.is_first) {
                Some(Obstacle::OtherSite)
            } else {
                (lacks(name) && (needs_own || lacks_for_alias)).then_some(Obstacle::NoCertificate)
            };
            (name.clone(), NameState { is_own, is_certified: covers(name), obstacle })
        };
        let unlisted = match self.is_first {
            true => lacks_for_alias.then_some(Obstacle::NoCertificate),
            false => Some(Obstacle::OtherSite),
        };
        let all = self.own.iter().chain(others.keys()).chain(further);
        let here = all.filter(|name| !(self.is_first && self.foreign.contains(*name)));
        NameStates { listed: here.map(judge).collect(), further: BTreeMap::new(), unlisted }
    }

    /// Returns the names that lead to the node's other sites, and would lead to this one at an edge
    /// that lacks those.
    pub(super) fn contested(&self, others: &BTreeMap<String, bool>) -> Vec<String> {
        let is_sites = |name: &str| self.own.contains(name) || others.contains_key(name);
        let is_contested = |name: &&String| {
            let mut above = name.match_indices('.').map(|(dot, _)| format!("*{}", &name[dot..]));
            self.is_first && (is_sites(name) || above.any(|wildcard| is_sites(&wildcard)))
        };
        self.foreign.iter().filter(is_contested).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges a name at an edge with the domains `a` and `b`, the further DNS name `alias`, and the
    /// host `blog` of another site. Another edge has the host `docs`.
    fn judge(name: &str, tls: Tls<'_>, certified_elsewhere: &[&str]) -> Option<Obstacle> {
        let set = |names: &[&str]| names.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
        let names = SiteNames {
            own: set(&["a", "b", "alias"]),
            domains: if matches!(tls, Tls::Here { .. }) { set(&["a", "b"]) } else { set(&[]) }
                .into(),
            foreign: set(&["blog"]),
            is_first: true,
            is_in_dns: true,
        };
        let others = certified_elsewhere.iter().map(|name| (name.to_string(), true)).collect();
        let states = names.judge(&others, &set(&["docs"]), tls);
        states.listed.get(name).map_or(states.unlisted, |state| state.obstacle)
    }

    #[test]
    fn an_edge_serves_a_name_only_with_the_certificate_that_its_visitors_need() {
        let only_a = Tls::Here { covers: &|name| name == "a", has_any: true };
        let none = Tls::Here { covers: &|_| false, has_any: false };
        let lacking = Some(Obstacle::NoCertificate);
        for (name, tls, elsewhere, expected) in [
            ("a", only_a, &["b"][..], None),
            ("b", only_a, &[], lacking),
            ("c", only_a, &["c"], lacking),
            ("alias", only_a, &["a"], None),
            ("alias", only_a, &["a", "b"], lacking),
            ("alias", none, &[], lacking),
            ("unlisted", none, &[], lacking),
            ("a", Tls::Off, &[], None),
            ("a", Tls::Off, &["a"], lacking),
            ("a", Tls::Elsewhere, &["a"], None),
            ("docs", Tls::Elsewhere, &[], Some(Obstacle::OtherSite)),
        ] {
            assert_eq!(judge(name, tls, elsewhere), expected, "{name} {elsewhere:?}");
        }
    }
}
