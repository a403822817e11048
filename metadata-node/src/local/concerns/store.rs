//! The concern about a failure of the object store.

use carnax_object_store::FailureCause;
use carnax_rpc::concern::{Concern, Kind};
use carnax_rpc::outcome::ERROR_CHARS_MAX;

const GENERAL_REMEDY: &str =
    "check its network, its credentials, the policies of the bucket and its key, and the load of the store";

/// A named cause of the `failure` is part of the problem, which every caller may see, and determines the remedy.
pub(crate) fn store_concern(problem: &str, failure: &str) -> Concern {
    let shortened = |text: &str| Some(text.chars().take(ERROR_CHARS_MAX).collect());
    let Some(cause) = FailureCause::find_in(failure) else {
        let concern = Concern::new(Kind::ObjectStore, problem.to_owned(), GENERAL_REMEDY);
        return Concern { cause: shortened(failure), ..concern };
    };

    let concern = Concern::new(Kind::ObjectStore, format!("{problem}: {cause}"), cause.remedy());
    Concern { cause: shortened(&cause.without_remedy(failure)), ..concern }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_named_cause_replaces_the_general_remedy() {
        for cause in FailureCause::ALL {
            let concern = store_concern("it fails", &format!("{cause}: put key; {}", cause.remedy()));
            let remedy = cause.remedy();

            assert_eq!(concern.sentence(false, false), format!("it fails: {cause}; {remedy}"));
            assert_eq!(concern.sentence(true, true).matches(remedy).count(), 1);
        }
    }
}
