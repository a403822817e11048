//! The imports that Confluent's serializers use without registering them, and the messages among them that stand for a simpler value.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::MessageDescriptor;
use prost_reflect::prost::Message;
use protox::file::{FileResolver, GoogleFileResolver};

/// A message that is not shown as a struct.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum WellKnown {
    Timestamp,
    /// Text, because each value has its own scale.
    Decimal,
    /// Stands for its only field.
    Wrapper,
    /// `google.protobuf.Value`: any JSON.
    Json,
}

impl WellKnown {
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        // References cannot replace these files, so their fields are known.
        match message.parent_file_descriptor_proto().name() {
            "google/protobuf/timestamp.proto" => Some(Self::Timestamp),
            "confluent/type/decimal.proto" => Some(Self::Decimal),
            "google/protobuf/struct.proto" if message.name() == "Value" => Some(Self::Json),
            "google/protobuf/struct.proto" | "google/protobuf/wrappers.proto" => Some(Self::Wrapper),
            _ => None,
        }
    }
}

/// Returns source text or a descriptor in base64.
pub(super) fn text(path: &str) -> Option<String> {
    let (folder, name) = path.strip_suffix(".proto")?.rsplit_once('/')?;
    let body = match (folder, name) {
        ("google/type", _) => google_type(name)?,
        ("confluent", "meta") => confluent_meta(),
        ("confluent/type", "decimal") => message("Decimal", "bytes value, uint32 precision, int32 scale"),
        ("confluent/type", "variant") => message("Variant", "bytes metadata, bytes value"),
        ("confluent/types", "decimal") => r#"import public "confluent/type/decimal.proto";"#.to_owned(),
        _ => {
            let file = GoogleFileResolver::new().open_file(path).ok()?;
            return Some(BASE64_STANDARD.encode(file.file_descriptor_proto().encode_to_vec()));
        }
    };
    Some(format!(r#"syntax = "proto3"; package {}; {body}"#, folder.replace('/', ".")))
}

fn google_type(name: &str) -> Option<String> {
    const DATE: &str = "int32 year, int32 month, int32 day";
    const TIME: &str = "int32 hours, int32 minutes, int32 seconds, int32 nanos";
    Some(match name {
        "calendar_period" => enumeration(
            "CalendarPeriod",
            "CALENDAR_PERIOD_UNSPECIFIED DAY WEEK FORTNIGHT MONTH QUARTER HALF YEAR",
        ),
        "color" => {
            import("wrappers")
                + &message("Color", "float red, float green, float blue, google.protobuf.FloatValue alpha")
        }
        "date" => message("Date", DATE),
        "datetime" => format!(
            "{} message DateTime {{ {} oneof time_offset {{ {} }} }} {}",
            import("duration"),
            numbered(DATE.split(',').chain(TIME.split(',')), 1),
            numbered(["google.protobuf.Duration utc_offset", "TimeZone time_zone"], 8),
            message("TimeZone", "string id, string version"),
        ),
        "dayofweek" => enumeration(
            "DayOfWeek",
            "DAY_OF_WEEK_UNSPECIFIED MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY SUNDAY",
        ),
        "decimal" => message("Decimal", "string value"),
        "expr" => message("Expr", "string expression, string title, string description, string location"),
        "fraction" => message("Fraction", "int64 numerator, int64 denominator"),
        "interval" => {
            import("timestamp")
                + &message(
                    "Interval",
                    "google.protobuf.Timestamp start_time, google.protobuf.Timestamp end_time",
                )
        }
        "latlng" => message("LatLng", "double latitude, double longitude"),
        "localized_text" => message("LocalizedText", "string text, string language_code"),
        "money" => message("Money", "string currency_code, int64 units, int32 nanos"),
        "month" => enumeration(
            "Month",
            "MONTH_UNSPECIFIED JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER \
             NOVEMBER DECEMBER",
        ),
        "phone_number" => format!(
            "message PhoneNumber {{ {} oneof kind {{ {} }} string extension = 3; }}",
            message("ShortCode", "string region_code, string number"),
            numbered(["string e164_number", "ShortCode short_code"], 1),
        ),
        "postal_address" => message(
            "PostalAddress",
            "int32 revision, string region_code, string language_code, string postal_code, \
             string sorting_code, string administrative_area, string locality, string sublocality, \
             repeated string address_lines, repeated string recipients, string organization",
        ),
        "quaternion" => message("Quaternion", "double x, double y, double z, double w"),
        "timeofday" => message("TimeOfDay", TIME),
        _ => return None,
    })
}

fn confluent_meta() -> String {
    let targets = [
        ("File", "file"),
        ("Message", "message"),
        ("Field", "field"),
        ("Enum", "enum"),
        ("EnumValue", "enum_value"),
    ];
    let extend =
        |(target, name)| format!("extend google.protobuf.{target}Options {{ Meta {name}_meta = 1088; }}");
    import("descriptor")
        + &message("Meta", "string doc, map<string,string> params, repeated string tags, repeated Rule rules")
        + &message("Rule", "string name, string doc, string expr, string sql")
        + &targets.map(extend).concat()
}

fn import(name: &str) -> String {
    format!(r#"import "google/protobuf/{name}.proto";"#)
}

fn message(name: &str, fields: &str) -> String {
    format!("message {name} {{ {} }}", numbered(fields.split(", "), 1))
}

fn enumeration(name: &str, values: &str) -> String {
    format!("enum {name} {{ {} }}", numbered(values.split(' '), 0))
}

fn numbered<'a>(items: impl IntoIterator<Item = &'a str>, first: u32) -> String {
    items.into_iter().zip(first..).map(|(item, number)| format!("{item} = {number};")).collect()
}
