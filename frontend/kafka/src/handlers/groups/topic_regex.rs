//! Regular expressions for topic names, as far as topic patterns can express them.
//!
//! The metadata nodes match every new topic against the patterns of all groups, so they do not run arbitrary
//! expressions. Alternatives become several patterns. As in Kafka, an expression matches whole names.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::str::Chars;

use carnax_core::limits;
use carnax_core::name::TopicPattern;

/// Length of an expression in bytes.
const REGEX_BYTES_MAX: usize = 4_096;
/// Parentheses within each other.
const DEPTH_MAX: usize = 20;

/// The name of a class, and whether it contains a character.
type NamedClass = (&'static str, fn(&char) -> bool);

const NAMED_CLASSES: [NamedClass; 6] = [
    ("alnum", char::is_ascii_alphanumeric),
    ("alpha", char::is_ascii_alphabetic),
    ("digit", char::is_ascii_digit),
    ("lower", char::is_ascii_lowercase),
    ("upper", char::is_ascii_uppercase),
    ("xdigit", char::is_ascii_hexdigit),
];

/// Why an expression is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RegexError {
    #[error(
        "regular expression too long: limit {REGEX_BYTES_MAX} bytes, and {} for each alternative",
        limits::TOPIC_NAME_BYTES_MAX
    )]
    TooLong,
    #[error("invalid regular expression")]
    Invalid,
    #[error(
        "unsupported regular expression: use characters of topic names, classes, alternatives and quantifiers, but `*` and `+` only after one character or class"
    )]
    Unsupported,
    #[error("too many alternatives in regular expression: limit {}", limits::GROUP_PATTERNS_MAX)]
    TooManyAlternatives,
}

/// The patterns that together match the same names as the expression.
pub(crate) fn patterns(regex: &str) -> Result<Vec<TopicPattern>, RegexError> {
    if regex.len() > REGEX_BYTES_MAX {
        return Err(RegexError::TooLong);
    }
    let regex = unquoted(regex);
    let rest = regex.chars().peekable();
    let mut parser = Parser { rest, depth: 0, has_ended: false, ignores_case: false };
    let texts = parser.alternatives(true)?;
    if parser.rest.next().is_some() {
        return Err(RegexError::Invalid);
    }
    let patterns: Result<Vec<TopicPattern>, _> = texts.iter().map(|text| text.parse()).collect();
    patterns.map_err(|_| RegexError::Unsupported)
}

/// A regular expression that matches the same names as any of the patterns.
pub(crate) fn regex(patterns: &[TopicPattern]) -> String {
    let of_pattern =
        |pattern: &TopicPattern| pattern.as_str().replace('.', r"\.").replace('?', ".").replace('*', ".*");
    patterns.iter().map(of_pattern).collect::<Vec<_>>().join("|")
}

/// Replaces each `\Q…\E`, which Java's `Pattern.quote` writes, with escaped characters.
fn unquoted(regex: &str) -> String {
    let mut text = String::with_capacity(regex.len());
    let mut rest = regex.chars().peekable();
    let mut is_quoted = false;
    while let Some(next) = rest.next() {
        match next {
            '\\' if rest.next_if_eq(if is_quoted { &'E' } else { &'Q' }).is_some() => is_quoted = !is_quoted,
            _ if is_quoted && !next.is_ascii_alphanumeric() => text.extend(['\\', next]),
            '\\' => text.extend(std::iter::once(next).chain(rest.next())),
            _ => text.push(next),
        }
    }
    text
}

/// All parts of an expression are lists of alternative patterns.
struct Parser<'a> {
    rest: Peekable<Chars<'a>>,
    depth: usize,
    /// Whether an alternative has ended with `$`, so that nothing may follow.
    has_ended: bool,
    /// Set by `(?i)`, up to the end of its group.
    ignores_case: bool,
}

impl Parser<'_> {
    /// Reads up to the end or a closing parenthesis.
    fn alternatives(&mut self, at_start: bool) -> Result<Vec<String>, RegexError> {
        let mut all = Vec::new();
        let mut has_ended = false;
        loop {
            all.extend(self.sequence(at_start)?);
            check_count(all.len())?;
            has_ended |= std::mem::take(&mut self.has_ended);
            if self.rest.next_if_eq(&'|').is_none() {
                self.has_ended = has_ended;
                return Ok(all);
            }
        }
    }

    fn sequence(&mut self, at_start: bool) -> Result<Vec<String>, RegexError> {
        let mut texts = vec![String::new()];
        while let Some(next) = self.rest.next_if(|next| !matches!(next, '|' | ')')) {
            let is_first = at_start && texts.iter().all(String::is_empty);
            if self.has_ended {
                return Err(RegexError::Unsupported);
            }
            let item = match next {
                '^' if is_first => continue,
                '$' => {
                    self.has_ended = true;
                    continue;
                }
                '(' if self.skip("?i)") => {
                    self.ignores_case = true;
                    continue;
                }
                '(' => self.group(is_first)?,
                '[' => {
                    let characters = self.class()?;
                    self.one_of(&characters)?
                }
                '.' => vec!["?".to_owned()],
                '\\' => {
                    let characters = self.escaped()?;
                    self.one_of(&characters)?
                }
                '*' | '+' | '?' | '{' => return Err(RegexError::Invalid),
                other if is_literal(other) => self.one_of(&self.with_cases(&[other].into()))?,
                _ => return Err(RegexError::Unsupported),
            };
            texts = joined(&texts, &self.repeated(item)?)?;
        }
        Ok(texts)
    }

    fn group(&mut self, at_start: bool) -> Result<Vec<String>, RegexError> {
        if self.depth == DEPTH_MAX {
            return Err(RegexError::Unsupported);
        }
        let ignored_case = self.ignores_case;
        self.ignores_case |= self.skip("?i:");
        // `(?:` only avoids capturing.
        if !self.skip("?:") && self.skip("?") {
            return Err(RegexError::Unsupported);
        }
        self.depth += 1;
        let inner = self.alternatives(at_start)?;
        self.depth -= 1;
        self.ignores_case = ignored_case;
        self.rest.next_if_eq(&')').map(|_| inner).ok_or(RegexError::Invalid)
    }

    /// Reads what follows a backslash.
    fn escaped(&mut self) -> Result<BTreeSet<char>, RegexError> {
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
        Ok(match self.rest.next().ok_or(RegexError::Invalid)? {
            'd' => characters(|c| c.is_ascii_digit()),
            'D' => characters(|c| !c.is_ascii_digit()),
            'w' => characters(is_word),
            'W' => characters(|c| !is_word(c)),
            's' => BTreeSet::new(),
            'S' => characters(|_| true),
            other if other.is_ascii_alphanumeric() => return Err(RegexError::Unsupported),
            other => characters(|c| c == other),
        })
    }

    /// Reads a character class after its opening bracket.
    fn class(&mut self) -> Result<BTreeSet<char>, RegexError> {
        let is_negated = self.rest.next_if_eq(&'^').is_some();
        let mut all = BTreeSet::new();
        let mut is_first = true;
        loop {
            match self.rest.next().ok_or(RegexError::Invalid)? {
                ']' if !is_first => {
                    let all = self.with_cases(&all);
                    return Ok(characters(|c| all.contains(&c) != is_negated));
                }
                '[' => all.extend(self.named_class()?),
                ']' => return Err(RegexError::Unsupported),
                '\\' => {
                    all.extend(self.escaped()?);
                    if self.is_at_range() {
                        return Err(RegexError::Unsupported);
                    }
                }
                first if self.is_at_range() => match self.rest.nth(1) {
                    Some('\\') => return Err(RegexError::Unsupported),
                    Some(last) if first <= last => all.extend(characters(|c| (first..=last).contains(&c))),
                    _ => return Err(RegexError::Invalid),
                },
                single => all.extend(characters(|c| c == single)),
            }
            is_first = false;
        }
    }

    /// Reads a class such as `[:digit:]` after its opening bracket.
    fn named_class(&mut self) -> Result<BTreeSet<char>, RegexError> {
        let found = NAMED_CLASSES.iter().find(|(name, _)| self.skip(&format!(":{name}:]")));
        found.map(|(_, contains)| characters(|c| contains(&c))).ok_or(RegexError::Unsupported)
    }

    /// Skips a text if it follows.
    fn skip(&mut self, text: &str) -> bool {
        let mut ahead = self.rest.clone();
        let follows = text.chars().all(|c| ahead.next() == Some(c));
        if follows {
            self.rest = ahead;
        }
        follows
    }

    fn with_cases(&self, all: &BTreeSet<char>) -> BTreeSet<char> {
        let has_other_case =
            |c: char| all.contains(&c.to_ascii_lowercase()) || all.contains(&c.to_ascii_uppercase());
        characters(|c| all.contains(&c) || self.ignores_case && has_other_case(c))
    }

    /// Whether a hyphen follows that does not end its class.
    fn is_at_range(&self) -> bool {
        let mut ahead = self.rest.clone();
        ahead.next() == Some('-') && ahead.next().is_some_and(|last| last != ']')
    }

    fn one_of(&self, characters: &BTreeSet<char>) -> Result<Vec<String>, RegexError> {
        if characters.is_empty() {
            return Err(RegexError::Unsupported);
        }
        if characters.len() == 1 {
            return Ok(characters.iter().map(char::to_string).collect());
        }
        // The hyphen is the lowest character, so it comes first, and is in no range.
        let bytes: Vec<u8> = characters.iter().collect::<String>().into_bytes();
        let ranges = bytes.chunk_by(|previous, next| previous + 1 == *next).map(|range| match range {
            [first, _, .., last] => format!("{}-{}", char::from(*first), char::from(*last)),
            short => String::from_utf8_lossy(short).into_owned(),
        });
        Ok(vec![format!("[{}]", ranges.collect::<String>())])
    }

    /// Applies the quantifier after an item, if there is one.
    fn repeated(&mut self, item: Vec<String>) -> Result<Vec<String>, RegexError> {
        let (min, max) = match self.rest.next_if(|next| matches!(next, '*' | '+' | '?' | '{')) {
            None => return Ok(item),
            Some('*') => (0, None),
            Some('+') => (1, None),
            Some('?') => (0, Some(1)),
            Some(_) => self.bounds()?,
        };
        // A lazy quantifier matches the same names.
        self.rest.next_if_eq(&'?');
        let times = |count: u8| (0..count).try_fold(vec![String::new()], |texts, _| joined(&texts, &item));
        let Some(max) = max else {
            if item == ["?"] {
                return joined(&times(min)?, &["*".to_owned()]);
            }
            let mut texts = joined(&times(min.saturating_sub(1))?, &[self.one_or_more(&item)?])?;
            texts.extend((min == 0).then(String::new));
            return Ok(texts);
        };
        let mut texts = Vec::new();
        for count in (min..=max).rev() {
            texts.extend(times(count)?);
            check_count(texts.len())?;
        }
        Ok(texts)
    }

    /// Reads `n}`, `n,}` or `n,m}`.
    fn bounds(&mut self) -> Result<(u8, Option<u8>), RegexError> {
        let text: String = std::iter::from_fn(|| self.rest.next_if(|next| *next != '}')).collect();
        self.rest.next().ok_or(RegexError::Invalid)?;
        let number = |text: &str| text.parse::<u8>().map_err(|_| RegexError::Unsupported);
        let (min, max) = text.split_once(',').unwrap_or((&text, &text));
        let (min, max) = (number(min)?, if max.is_empty() { None } else { Some(number(max)?) });
        if max.is_some_and(|max| max < min) { Err(RegexError::Invalid) } else { Ok((min, max)) }
    }

    /// Translates `+`. Only single characters can be repeated without limit.
    fn one_or_more(&self, item: &[String]) -> Result<String, RegexError> {
        match item {
            [text] if text.len() == 1 && text != "*" => Ok(format!("[{text}]+")),
            [text] if text.rfind('[') == Some(0) && text.ends_with(']') => Ok(format!("{text}+")),
            _ => Err(RegexError::Unsupported),
        }
    }
}

/// Each text with each end.
fn joined(texts: &[String], ends: &[String]) -> Result<Vec<String>, RegexError> {
    check_count(texts.len().saturating_mul(ends.len()))?;
    let joined: Vec<String> =
        texts.iter().flat_map(|text| ends.iter().map(move |end| format!("{text}{end}"))).collect();
    if joined.iter().any(|text| text.len() > limits::TOPIC_NAME_BYTES_MAX) {
        Err(RegexError::TooLong)
    } else {
        Ok(joined)
    }
}

/// The characters of topic names that meet a condition.
fn characters(is_wanted: impl Fn(char) -> bool) -> BTreeSet<char> {
    ('-'..='z').filter(|c| (is_literal(*c) || *c == '.') && is_wanted(*c)).collect()
}

fn check_count(count: usize) -> Result<(), RegexError> {
    if count <= limits::GROUP_PATTERNS_MAX { Ok(()) } else { Err(RegexError::TooManyAlternatives) }
}

/// Whether a character stands for itself. A topic name has no others but the dot.
fn is_literal(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '-' | '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(regex: &str) -> Vec<String> {
        patterns(regex).unwrap().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn expressions_become_patterns() {
        assert_eq!(texts("^orders-.*"), ["orders-*"]);
        // How librdkafka combines two expressions.
        assert_eq!(texts(r"(^orders\..+$)|(^a.b)"), ["orders.?*", "a?b"]);
        assert_eq!(texts("(?:eu|us)-(a|b)?"), ["eu-a", "eu-b", "eu-", "us-a", "us-b", "us-"]);
    }

    #[test]
    fn patterns_are_described_as_an_expression() {
        for expression in ["a.*", r"a\.b.|[-\.0-9]+x"] {
            assert_eq!(regex(&patterns(expression).unwrap()), expression);
        }
    }

    #[test]
    fn classes_stay_classes() {
        assert_eq!(texts(r"t-[0-9]+\.\d+?"), ["t-[0-9]+.[0-9]+"]);
        assert_eq!(texts(r"db\.[^.]+"), ["db.[-0-9A-Z_a-z]+"]);
        assert_eq!(texts(r"\w*x+"), ["[0-9A-Z_a-z]+[x]+", "[x]+"]);
        assert_eq!(texts(r"\d{3}[\d.-]{2,}"), ["[0-9][0-9][0-9][-.0-9][-.0-9]+"]);
        assert_eq!(texts("(ab){1,2}.{2,}"), ["abab??*", "ab??*"]);
    }

    #[test]
    fn quotes_named_classes_and_case_insensitive_parts_are_read() {
        assert_eq!(texts(r"\Qa.b-\E.\Q."), ["a.b-?."]);
        assert_eq!(texts("[[:digit:]_]+"), ["[0-9_]+"]);
        assert_eq!(texts("a((?i)b1)c(?i:d)(?i)[e-g]"), ["a[Bb]1c[Dd][E-Ge-g]"]);
    }

    #[test]
    fn other_expressions_are_refused() {
        for regex in ["(a", "a)", "*", "[a", "a\\", "a{2", "a{2,1}", "[b-a]", "a**"] {
            assert_eq!(patterns(regex), Err(RegexError::Invalid), "{regex}");
        }
        for regex in [
            "(ab)+",
            "(a|b)*",
            "a{999}",
            r"\b",
            "[]",
            "[[:space:]]",
            "[ä]",
            "b^a",
            "(a$)b",
            "ä",
            "a b",
            "(?=a)",
            "",
            "a|",
        ] {
            assert_eq!(patterns(regex), Err(RegexError::Unsupported), "{regex}");
        }
        assert_eq!(patterns("(a|b){7}"), Err(RegexError::TooManyAlternatives));
        assert_eq!(patterns(&"a".repeat(REGEX_BYTES_MAX + 1)), Err(RegexError::TooLong));
        assert_eq!(patterns(&"(".repeat(100)), Err(RegexError::Unsupported));
    }
}
