//! Reading, explaining and changing a site's rules.

use std::sync::{Arc, PoisonError};

use super::{
    ChangeReport, Edge, EdgeError, PathRule, Receipt, Rule, RuleVerdict, Visit, is_path,
    path_rules::{CompiledRule, RuleSet, has_directive},
    state::{RULE, Record},
};
use crate::{
    purge::{Purge, Scope},
    rules::addresses::normal,
};

/// Maximum number of rules per site. Every request is matched against all of them.
const MAX_RULES: usize = 1000;

/// The result of setting or removing a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleChange {
    /// The rule with the same pattern and conditions that this edge knew before, if any.
    pub replaced: Option<PathRule>,
    /// Which edges have applied the change.
    pub report: ChangeReport,
}

impl Edge {
    /// Returns the site's simple rules: those that only set caching directives for a path prefix.
    pub fn rules(&self) -> Vec<Rule> {
        let rules = self.path_rules().into_iter().filter(PathRule::is_plain);
        rules
            .filter_map(|rule| Some(Rule { prefix: rule.pattern, control: rule.control? }))
            .collect()
    }

    /// Returns all of the site's rules.
    pub fn path_rules(&self) -> Vec<PathRule> {
        self.state().rules.values().map(|compiled| compiled.rule.clone()).collect()
    }

    /// Returns the rule without conditions that gives a path its caching directives.
    pub fn rule_for(&self, path: &str) -> Option<Rule> {
        let rules = self.rule_set();
        let rule = &rules.given(None).controlling(path)?.rule;
        Some(Rule { prefix: rule.pattern.clone(), control: rule.control.clone()? })
    }

    /// Says for each rule whose pattern matches a path, such as `/a?b`, whether it applies to a
    /// request, or why not. The rules are those that this edge knows, the most specific first.
    ///
    /// # Errors
    /// Fails if the path is invalid.
    pub fn explain_rules(&self, path: &str, visit: &Visit) -> Result<Vec<RuleVerdict>, EdgeError> {
        if !is_path(path) {
            return Err(EdgeError::Path { path: path.to_owned() });
        }
        Ok(self.rule_set().verdicts(path, visit, &self.host_names()))
    }

    /// Tells this edge the site's host names, so that it sees redirects loop between them.
    #[cfg(feature = "hosting")]
    pub(crate) fn set_host_names(&self, names: Vec<String>) {
        *self.inner.host_names.write().unwrap_or_else(PoisonError::into_inner) = names.into();
    }

    pub(super) fn host_names(&self) -> Arc<[String]> {
        Arc::clone(&self.inner.host_names.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Sets or removes the caching rule for a path prefix, and purges that prefix on all edges.
    ///
    /// # Errors
    /// Fails if `prefix` isn't a path, `control` has no known directive, or this node may not write
    /// to the space.
    pub async fn set_rule(
        &self,
        prefix: &str,
        control: Option<&str>,
    ) -> Result<Receipt, EdgeError> {
        let rule = PathRule { control: control.map(str::to_owned), ..PathRule::new(prefix) };
        Ok(self.change_plain_rule(rule).await?.report.receipt())
    }

    /// Like [`change_rule`](Self::change_rule), but returns only the totals.
    ///
    /// # Errors
    /// Fails for the same reasons.
    pub async fn set_path_rule(&self, rule: PathRule) -> Result<Receipt, EdgeError> {
        Ok(self.change_rule(rule).await?.report.receipt())
    }

    /// Sets a rule on all edges, replacing any with the same pattern and conditions. A rule that
    /// does nothing removes it. Changing the lifetime or origin purges all paths that start with
    /// the pattern's fixed prefix.
    ///
    /// # Errors
    /// Fails if the rule is invalid or completes a redirect loop, the site already has 1,000 rules,
    /// or this node may not write to the space.
    pub async fn change_rule(&self, rule: PathRule) -> Result<RuleChange, EdgeError> {
        if rule.is_plain() {
            return self.change_plain_rule(rule).await;
        }
        let compiled = Arc::new(CompiledRule::new(rule.normalized()?)?);
        let rule = compiled.rule.clone();
        compiled.check_effect()?;
        rule.check_spelling()?;
        let key = rule.key();
        let mut rules = self.state().rules.clone();
        let earlier = rules.insert(key.clone(), Arc::clone(&compiled));
        let refuse = |reason| Err(EdgeError::PathRule { pattern: rule.pattern.clone(), reason });
        if earlier.is_none() && !rule.is_empty() && rules.len() > MAX_RULES {
            return refuse(format!(
                "the site has reached the limit of {MAX_RULES} rules: remove some"
            ));
        }
        let rules = RuleSet::new(rules.into_values().collect());
        if let Some(labels) = rules.loop_through(&compiled, &self.host_names()) {
            let labels = labels.join(" and ");
            return refuse(format!(
                "redirect loop: the target leads back through {labels}; change a target or a \
                 pattern"
            ));
        }
        let purges = rule.affects_the_store()
            || earlier.is_some_and(|earlier| earlier.rule.affects_the_store());
        let scope = match purges {
            true => Scope::Prefix(rule.pattern.split('*').take(1).collect()),
            // Edges acknowledge a change by acknowledging the purge that follows it, so purge an
            // address that matches nothing.
            false => Scope::Address("/#".to_owned()),
        };
        let record =
            if rule.is_empty() { Record::Rule(None) } else { Record::PathRule(rule.into()) };
        self.publish_rule(&key, record, scope).await
    }

    async fn change_plain_rule(&self, rule: PathRule) -> Result<RuleChange, EdgeError> {
        if !(is_path(&rule.pattern) && rule.control.as_deref().is_none_or(has_directive)) {
            let control = rule.control.unwrap_or_default();
            return Err(EdgeError::Rule { prefix: rule.pattern, control });
        }
        rule.check_spelling()?;
        let prefix = normal(&rule.pattern);
        let scope = Scope::Prefix(prefix.to_string());
        self.publish_rule(&prefix, Record::Rule(rule.control), scope).await
    }

    async fn publish_rule(
        &self,
        key: &str,
        record: Record,
        scope: Scope,
    ) -> Result<RuleChange, EdgeError> {
        // A stored pattern may not be in normal form, so replace all that are equivalent.
        let mut same = self.state().rules.clone();
        same.retain(|known, _| normal(known) == key);
        let replaced = same.values().next().map(|known| known.rule.clone());
        let old = same.into_keys().filter(|known| known != key);
        let old = old.map(|known| (format!("{RULE}{known}"), Record::Rule(None)));
        let records = old.chain([(format!("{RULE}{key}"), record)]).collect();
        let report = self.publish_all(records, vec![Purge { scope, is_soft: false }], None).await?;
        Ok(RuleChange { replaced, report })
    }
}
