use alloc::vec::Vec;

use proptest::prelude::*;

use super::*;
use crate::genesis::tests::members;

/// Plays phases of so many seconds, with a letter for each member: `.` healthy, `s` slow, `x` down. The first member observes.
/// Returns the verdicts with their times.
fn play(factor: u32, delay: Option<Duration>, phases: &[(u32, impl AsRef<str>)]) -> Vec<(u32, Verdict)> {
    let state = MetaState::genesis(&members(phases[0].1.as_ref().len() as u8), 16, factor).unwrap();
    let mut seen = Observation { own: PeerId(1), state: &state, absent: [].into(), presence: [].into() };
    let (mut detector, mut now, mut verdicts) = (AbsenceDetector::new(delay), 0, Vec::new());
    for (seconds, letters) in phases {
        let presence = letters.as_ref().chars().map(|letter| match letter {
            '.' => Presence::Healthy,
            's' => Presence::Slow,
            _ => Presence::Down,
        });
        seen.presence = (1..).map(PeerId).zip(presence).collect();
        for _ in 0..*seconds {
            now += 1;
            detector.tick(Duration::from_secs(1), &seen);
            let Some(verdict) = detector.verdict(&seen) else { continue };
            assert!(match verdict {
                Verdict::Absent(peer) => seen.absent.insert(peer),
                Verdict::Returned(peer) => seen.absent.remove(&peer),
            });
            verdicts.push((now, verdict));
        }
    }
    verdicts
}

#[test]
fn marks_follow_the_delay_and_the_guards() {
    let (gone, back) = (Verdict::Absent(PeerId(4)), Verdict::Returned(PeerId(4)));
    let other = Verdict::Absent(PeerId(5));
    let check = |case: &str, factor, phases: &[(u32, &str)], expected: &[(u32, Verdict)]| {
        assert_eq!(play(factor, Some(DELAY), phases), expected, "{case}");
    };
    check("dead", 3, &[(999, "...x")], &[(300, gone)]);
    check("sick, with the only copy", 1, &[(999, "...s")], &[(300, gone)]);
    check("restarts", 3, &[(299, "...x"), (299, "...."), (299, "...x")], &[]);
    check("crash loop", 3, &[(200, "...x"), (10, "...."), (200, "...x")], &[(320, gone)]);
    check("no majority", 2, &[(999, "...x")], &[]);
    check("two of six", 5, &[(999, "...xx.")], &[]);
    check("two of seven", 5, &[(999, "...xx..")], &[(300, gone), (301, other)]);
    check("one after another", 5, &[(300, "...x.."), (300, "...xx.")], &[(300, gone), (600, other)]);
    check("end of an outage", 3, &[(1000, ".xxx"), (300, "...x")], &[(1300, gone)]);
    check("sick observer", 5, &[(999, "s..x...")], &[]);
    check("isolated observer", 3, &[(299, "...x"), (1, "xxxx"), (300, "...x")], &[(600, gone)]);
    check(
        "broken probation",
        3,
        &[(300, "...x"), (59, "...."), (1, "...s"), (60, "....")],
        &[(300, gone), (420, back)],
    );
    for (pause, probation) in [(60, 120), (4000, 60)] {
        let phases = [(300, "...s"), (pause, "...."), (300, "...s"), (200, "....")];
        check(
            "relapse",
            3,
            &phases,
            &[(300, gone), (360, back), (600 + pause, gone), (600 + pause + probation, back)],
        );
    }
    assert_eq!(play(3, None, &[(999, "...x")]), []);
}

#[test]
fn a_member_that_was_never_heard_is_down() {
    assert_eq!(Presence::of_peer(&MemberLiveness::default(), None), Presence::Down);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_verdict_has_its_evidence_and_no_mark_outlasts_health(
        mut phases in prop::collection::vec((1_u32..9, "(\\.|\\.\\.|\\.\\.\\.|[sx]){5}".prop_map(|text| text[..5].to_owned())), 1..40),
    ) {
        const SECONDS: usize = 5;
        phases.push((400, ".....".into()));
        let history: Vec<_> = phases.iter().flat_map(|(seconds, letters)| (0..*seconds).map(|_| letters.as_bytes())).collect();
        let mut changes = [(0, false); 5];
        for (now, verdict) in play(3, Some(Duration::from_secs(SECONDS as u64)), &phases) {
            let (Verdict::Absent(peer) | Verdict::Returned(peer)) = verdict;
            let (now, at, is_absent) = (now as usize, peer.0 as usize - 1, verdict == Verdict::Absent(peer));
            let healthy: Vec<_> = history[changes[at].0..now].iter().map(|letters| letters[at] == b'.').collect();
            prop_assert_eq!(history[now - 1][0], b'.');
            if is_absent {
                prop_assert!(healthy.ends_with(&[false]) && healthy.iter().filter(|is| !**is).count() >= SECONDS);
            } else {
                prop_assert!(healthy.ends_with(&[true; SECONDS]));
            }
            changes[at] = (now, is_absent);
        }
        prop_assert!(changes.iter().all(|(_, is_absent)| !is_absent));
    }
}
