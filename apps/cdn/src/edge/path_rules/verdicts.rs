//! What each rule does to a request, in words for operators.

use super::{
    CompiledRule, PathRule, RuleSet, Visit, leaves_its_folder, pattern::LoosePath,
    redirects::Course, set::ActiveRules,
};
use crate::rules::addresses::normal;

/// What a rule whose pattern matches does to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RuleVerdict {
    /// The rule.
    pub rule: PathRule,
    /// Whether the rule has an effect.
    pub outcome: RuleOutcome,
    /// Whether this is the rule that gives the response its caching directives.
    pub controls: bool,
    /// Why the rule, or a part of it, has no effect.
    pub reasons: Vec<String>,
}

/// Whether a rule has an effect on a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RuleOutcome {
    /// At least a part of the rule has an effect.
    Applies,
    /// The request meets the conditions, but no part of the rule has an effect.
    Loses,
    /// The request doesn't meet the conditions.
    Unmet,
}

/// A part of a rule has an effect, or there is a reason why not.
type Effect = Result<(), String>;

/// The decisions about one request.
struct Decisions<'a> {
    active: ActiveRules<'a>,
    /// The path and query as the client sent them.
    asked: &'a str,
    /// The path and query without the ignored parameters.
    address: &'a str,
    course: Course<'a>,
}

impl RuleSet {
    /// Judges each rule whose pattern matches, the most specific first.
    pub(in crate::edge) fn verdicts(
        &self,
        asked: &str,
        visit: &Visit,
        names: &[String],
    ) -> Vec<RuleVerdict> {
        let met = self.met_by(visit);
        let active = self.given(Some(&met));
        let shorter = active.without_ignored(asked);
        let address = shorter.as_deref().unwrap_or(asked);
        let decisions =
            Decisions { active, asked, address, course: self.course(asked, visit, names) };
        let matching = self.iter().filter(|rule| {
            [asked, address].iter().any(|address| rule.pattern.capture(&normal(address)).is_some())
                || rule.restricts() && rule.pattern.covers(&LoosePath::new(asked))
        });
        matching.map(|rule| decisions.verdict(rule, visit)).collect()
    }
}

impl Decisions<'_> {
    fn verdict(&self, compiled: &CompiledRule, visit: &Visit) -> RuleVerdict {
        let rule = compiled.rule.clone();
        if let Some(subject) = compiled.conditions.unmet(visit) {
            let reasons = vec![format!("its condition on the {subject} is not met")];
            return RuleVerdict { rule, outcome: RuleOutcome::Unmet, controls: false, reasons };
        }
        let has_directives = compiled.directives.is_some() || compiled.forbids_sharing;
        let directives = has_directives.then(|| self.directives(compiled));
        let controls = directives == Some(Ok(()));
        let always = rule.blocks || compiled.changes_headers();
        let effects = [
            always.then_some(Ok(())),
            rule.rate.as_ref().map(|_| self.is_admitted()),
            rule.redirect.as_ref().map(|_| self.redirect(compiled)),
            (!rule.ignored_parameters.is_empty()).then(|| self.reaches_the_cache()),
            directives,
            rule.origin.as_ref().map(|_| self.origin(compiled)),
            rule.fallback.as_ref().map(|_| self.fallback(compiled)),
        ];
        let applies = effects.contains(&Some(Ok(())));
        let mut reasons: Vec<String> =
            effects.into_iter().flatten().filter_map(Result::err).collect();
        reasons.dedup();
        let outcome = if applies { RuleOutcome::Applies } else { RuleOutcome::Loses };
        RuleVerdict { rule, outcome, controls, reasons }
    }

    fn is_admitted(&self) -> Effect {
        match self.active.covering(self.asked, |rule| rule.rule.blocks).first() {
            Some(rule) => Err(format!("the rule {} blocks the request", rule.label())),
            None => Ok(()),
        }
    }

    fn reaches_the_cache(&self) -> Effect {
        self.is_admitted()?;
        match &self.course {
            Course::Leaves(hop) => Err(format!(
                "the rule {} redirects the request to {}",
                hop.rule.label(),
                hop.location
            )),
            Course::Stays | Course::Loops(_) => Ok(()),
        }
    }

    fn redirect(&self, rule: &CompiledRule) -> Effect {
        self.is_admitted()?;
        match &self.course {
            Course::Leaves(hop) => wins(rule, Some(hop.rule), "redirect"),
            Course::Loops(_) => {
                Err("the request isn't redirected, since that would loop".to_owned())
            }
            Course::Stays => Err("the request is at the redirect's target already".to_owned()),
        }
    }

    fn directives(&self, rule: &CompiledRule) -> Effect {
        self.reaches_the_cache()?;
        match self.active.controlling(self.address) {
            Some(winner) if winner.forbids_sharing && !rule.forbids_sharing => Err(format!(
                "the rule {} forbids sharing, and yields only to a rule that lies inside it",
                winner.label()
            )),
            _ if !rule.forbids_sharing && leaves_its_folder(self.address) => {
                Err("a path with .. gets no lifetime from a rule".to_owned())
            }
            winner => wins(rule, winner, "caching"),
        }
    }

    fn origin(&self, rule: &CompiledRule) -> Effect {
        self.reaches_the_cache()?;
        wins(rule, self.active.routing(self.address), "origin")
    }

    fn fallback(&self, rule: &CompiledRule) -> Effect {
        self.reaches_the_cache()?;
        let winner = self.active.matching(self.address, |rule| rule.fallback.is_some());
        wins(rule, winner.first().copied(), "fallback page")
    }
}

fn wins(rule: &CompiledRule, winner: Option<&CompiledRule>, part: &str) -> Effect {
    match winner {
        Some(winner) if winner.id == rule.id => Ok(()),
        Some(winner) => Err(format!("the rule {} decides the {part}", winner.label())),
        None => Err(format!("no rule decides the {part} for this spelling of the path")),
    }
}
