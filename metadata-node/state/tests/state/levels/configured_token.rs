//! The administrator token in the settings of the nodes is adopted once for each secret.

use carnax_core::access::{Grant, Token};
use carnax_core::error_code::ErrorCode;
use carnax_metadata_state::{Command, Entry, FeatureLevel, Outcome, answer, restore};
use carnax_rpc::{CreateToken, FindToken, RevokeToken};

use crate::support::{Cluster, START, code, read_snapshot, snapshot_bytes};
use crate::tokens::{commands_of_tokens, request, token};
use crate::writer::at;

fn configure(cluster: &mut Cluster, token: &Token) -> Outcome {
    cluster.state = read_snapshot(&snapshot_bytes(&cluster.state)).unwrap();
    cluster.apply(Command::ConfigureToken { token: request(token, vec![Grant::admin()]) })
}

fn exists(cluster: &Cluster, token: &Token) -> bool {
    let found = answer::find_token(&cluster.state, &FindToken::new(Some(token.id().clone())));
    found.token.is_some_and(|known| known.hash.is_of(token))
}

/// A promoted state, and the command with which its leader names the token of its site.
pub(crate) fn golden() -> (Entry, Cluster) {
    let mut cluster = Cluster::of_level(FeatureLevel::V0_7);
    configure(&mut cluster, &token(1)).unwrap();
    restore::change_site(&mut cluster.state);

    let commands = vec![Command::ConfigureToken { token: request(&token(2), vec![Grant::admin()]) }];
    (Entry { level: FeatureLevel::V0_7, log_time: at(START), commands }, cluster)
}

#[test]
fn a_revoked_token_does_not_return_when_its_replacement_expires() {
    for is_revoked_before_upgrade in [false, true] {
        let mut cluster = Cluster::new();
        cluster.apply(Command::CreateToken(request(&token(1), vec![Grant::admin()]))).unwrap();
        if !is_revoked_before_upgrade {
            configure(&mut cluster, &token(1)).unwrap();
        }
        let replacement =
            CreateToken { expires: Some(at(START + 1_000)), ..request(&token(2), vec![Grant::admin()]) };
        cluster.apply(Command::CreateToken(replacement)).unwrap();
        cluster.apply(Command::RevokeToken(RevokeToken { id: token(1).id().clone() })).unwrap();
        for now in [START, START + 2_000] {
            cluster.now = now;
            configure(&mut cluster, &token(1)).unwrap();
            assert!(!exists(&cluster, &token(1)));
        }
        configure(&mut cluster, &token(3)).unwrap();
        assert!(exists(&cluster, &token(3)), "a new secret restores the access");
    }
}

#[test]
fn a_new_secret_replaces_the_last_one_but_no_token_of_an_application() {
    let mut cluster = Cluster::new();
    let tokens = [token(7), Token::from_random(7, [8, 8]), token(9)];
    // The last step is a leader that still has the first secret.
    for (configured, valid) in [(0, 0), (1, 1), (2, 2), (0, 2)] {
        configure(&mut cluster, &tokens[configured]).unwrap();
        assert_eq!(
            [0, 1, 2].map(|index| exists(&cluster, &tokens[index])),
            [0, 1, 2].map(|index| index == valid)
        );
    }
    cluster.apply_all(commands_of_tokens());
    assert_eq!(code(configure(&mut cluster, &Token::from_random(3, [4, 4]))), ErrorCode::Conflict);
    assert!(exists(&cluster, &token(3)) && exists(&cluster, &token(9)));
}

#[test]
fn the_token_of_a_site_returns_with_it_unless_it_was_revoked_or_rotated() {
    let east = token(7);
    let west = Token::from_random(7, [8, 8]);
    let rotated = Token::from_random(7, [9, 9]);
    let mut cluster = Cluster::new();
    configure(&mut cluster, &east).unwrap();
    for (own, other) in [(&west, &east), (&east, &west), (&west, &east)] {
        restore::change_site(&mut cluster.state);
        configure(&mut cluster, own).unwrap();
        assert!(exists(&cluster, own) && !exists(&cluster, other));
    }

    // Both sites have the same token, which one of them then replaces.
    restore::change_site(&mut cluster.state);
    assert!(!answer::was_configured(&cluster.state, west.hash()), "the leader must name it again");
    configure(&mut cluster, &west).unwrap();
    configure(&mut cluster, &rotated).unwrap();
    restore::change_site(&mut cluster.state);
    configure(&mut cluster, &west).unwrap();
    assert!(exists(&cluster, &rotated) && !exists(&cluster, &west));

    cluster.apply(Command::CreateToken(request(&token(2), vec![Grant::admin()]))).unwrap();
    cluster.apply(Command::RevokeToken(RevokeToken { id: rotated.id().clone() })).unwrap();
    configure(&mut cluster, &east).unwrap();
    restore::change_site(&mut cluster.state);
    configure(&mut cluster, &rotated).unwrap();
    assert!(exists(&cluster, &east) && !exists(&cluster, &rotated));
}

#[test]
fn a_copy_of_an_earlier_time_has_the_latest_tokens() {
    let mut cluster = Cluster::new();
    for number in [1, 2] {
        cluster.apply(Command::CreateToken(request(&token(number), vec![Grant::admin()]))).unwrap();
    }
    let mut earlier = cluster.state.clone();

    cluster.now = START + 60_000;
    cluster.apply(Command::CreateToken(request(&token(3), vec![Grant::admin()]))).unwrap();
    cluster.apply(Command::RevokeToken(RevokeToken { id: token(2).id().clone() })).unwrap();
    restore::copy::adopt_access(&mut earlier, &cluster.state);

    cluster.state = read_snapshot(&snapshot_bytes(&earlier)).unwrap();
    assert_eq!([1, 2, 3].map(|number| exists(&cluster, &token(number))), [true, false, true]);
}
