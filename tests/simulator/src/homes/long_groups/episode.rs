//! The plan of a run with long groups.

use rand::RngExt;
use rand::rngs::ChaCha8Rng;

use super::group::{Form, LongGroup, READING_STEPS, STEPS};
use crate::homes::Layout;
use crate::homes::operator::{HomeFault, Phase};

const FORMS: [Form; 3] = [Form::Transaction, Form::Script, Form::ClaimingScript];

/// The groups that one client sends in a row, on one connection.
#[derive(Debug)]
pub(in crate::homes) struct Episode {
    pub(super) site: usize,
    pub(super) groups: Vec<LongGroup>,
    /// `None` in a calm episode.
    pub(super) strike: Option<Strike>,
}

/// What happens to the node that runs an episode's first group.
#[derive(Debug, Clone, Copy)]
pub(super) struct Strike {
    /// The step of the group during which it happens.
    pub(super) step: u64,
    /// `None` for a planned stop.
    pub(super) fault: Option<HomeFault>,
    pub(super) lasts_ms: u64,
}

impl Episode {
    /// Draws one or two episodes. Only the first of two can be calm.
    pub(in crate::homes) fn draw_all(rng: &mut ChaCha8Rng, layout: &Layout) -> Vec<Self> {
        let mut episodes = Vec::new();
        match rng.random_range(0..3) {
            0 => episodes.push(Self::draw(rng, layout, 0, None)),
            1 => {
                let strike = Strike::draw(rng, layout);
                episodes.push(Self::draw(rng, layout, 0, Some(strike)));
            }
            _ => {}
        }
        let strike = Strike::draw(rng, layout);
        episodes.push(Self::draw(rng, layout, 2, Some(strike)));
        episodes
    }

    /// Draws an episode whose groups have the numbers from `first` on. Its client repeats a group
    /// unless a fault hits it.
    fn draw(rng: &mut ChaCha8Rng, layout: &Layout, first: u64, strike: Option<Strike>) -> Self {
        let sites = layout.sites.len();
        let site = rng.random_range(0..sites);
        let form = FORMS[rng.random_range(0..FORMS.len())];
        let repeats = strike.is_none_or(|it| it.fault.is_none() && rng.random_bool(0.3));
        let groups = (first..=first + u64::from(repeats)).map(|number| {
            let rival_site = (site + usize::from(rng.random_bool(0.3))) % sites;
            LongGroup::draw(rng, number, form, rival_site)
        });
        Self {
            site,
            groups: groups.collect(),
            strike,
        }
    }

    pub(super) fn name(&self) -> &'static str {
        match self.strike {
            None => "calm",
            Some(Strike { fault: None, .. }) => "planned stop",
            Some(Strike {
                fault: Some(fault),
                lasts_ms,
                ..
            }) => Phase::Fault { fault, lasts_ms }.name(),
        }
    }
}

impl Strike {
    fn draw(rng: &mut ChaCha8Rng, layout: &Layout) -> Self {
        let fault = loop {
            match rng.random_range(0..10) {
                0 | 1 => {
                    let power_cut = rng.random();
                    break Some(HomeFault::Crash { power_cut });
                }
                2..5 => break Some(HomeFault::Pause),
                5 if layout.sites.len() > 1 => break Some(HomeFault::Cut),
                6 => break Some(HomeFault::LoneNode),
                7 if layout.disks.is_some() => break Some(HomeFault::HungDisk),
                8 | 9 => break None,
                _ => {}
            }
        };
        let steps = if rng.random_bool(0.4) {
            0..READING_STEPS
        } else {
            READING_STEPS..STEPS
        };
        let lasts_max_ms = [1_500, 5_000, 8_000][rng.random_range(0..3)];
        Self {
            step: rng.random_range(steps),
            fault,
            lasts_ms: rng.random_range(10..lasts_max_ms),
        }
    }
}
