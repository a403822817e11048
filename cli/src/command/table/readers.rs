//! The statements with which query engines read a table.

use carnax::topic::TopicName;

/// Topic names have no quotes or backslashes, so they only need to be enclosed in quotes.
pub(super) fn examples(endpoint: &str, topic: &TopicName, location: &str) -> String {
    let catalog = format!("{}/iceberg", in_quotes(endpoint.trim().trim_end_matches('/')));
    let is_s3 = location.starts_with("s3://");
    let own_credentials = if location.starts_with("file:") { "" } else { ", ACCESS_DELEGATION_MODE 'none'" };
    let on_s3 = |text| if is_s3 { text } else { "" };
    let secret = on_s3("  CREATE SECRET (TYPE s3, PROVIDER credential_chain);\n");
    let signing = on_s3(
        "With the catalog property header.X-Iceberg-Access-Delegation=remote-signing, Spark and PyIceberg need only the token.\n",
    );
    let spark_signing =
        on_s3("  spark.sql.catalog.carnax.header.X-Iceberg-Access-Delegation=remote-signing\n");
    let mut text = format!(
        r#"
Readers need their own access to the files. If the cluster has access tokens, replace YOUR_TOKEN by one that may read the topic.
{signing}
DuckDB:
{secret}  ATTACH '' AS carnax (TYPE iceberg, ENDPOINT '{catalog}', TOKEN 'YOUR_TOKEN'{own_credentials});
  SELECT * FROM carnax.topics."{topic}" LIMIT 10;

PyIceberg:
  from pyiceberg.catalog import load_catalog
  table = load_catalog("carnax", uri="{catalog}", token="YOUR_TOKEN").load_table(("topics", "{topic}"))
  print(table.scan(limit=10).to_arrow())

Polars, with that table:
  import polars
  print(polars.scan_iceberg(table).head(10).collect())

Spark, with Iceberg's jars and these settings in spark-defaults.conf:
  spark.sql.catalog.carnax=org.apache.iceberg.spark.SparkCatalog
  spark.sql.catalog.carnax.type=rest
  spark.sql.catalog.carnax.uri={catalog}
  spark.sql.catalog.carnax.token=YOUR_TOKEN
  spark.sql.catalog.carnax.cache-enabled=false
{spark_signing}  SELECT * FROM carnax.topics.`{topic}` LIMIT 10;
"#
    );
    if is_s3 {
        text += &format!(
            r#"
Trino, with these settings in etc/catalog/carnax.properties:
  connector.name=iceberg
  fs.native-s3.enabled=true
  iceberg.catalog.type=rest
  iceberg.rest-catalog.uri={catalog}
  iceberg.rest-catalog.security=OAUTH2
  iceberg.rest-catalog.oauth2.token=YOUR_TOKEN
  SELECT * FROM carnax.topics."{topic}" LIMIT 10;

ClickHouse:
  SET allow_experimental_database_iceberg = 1;
  CREATE DATABASE carnax ENGINE = DataLakeCatalog('{catalog}/v1', 'YOUR_ACCESS_KEY', 'YOUR_SECRET_KEY')
    SETTINGS catalog_type = 'rest', warehouse = 'carnax', vended_credentials = false, auth_header = 'Authorization: Bearer YOUR_TOKEN';
  SELECT * FROM carnax.`topics.{topic}` LIMIT 10;
"#
        );
    }
    text
}

/// The same URL, without the characters that would end a string in SQL or Python.
fn in_quotes(url: &str) -> String {
    url.replace('\'', "%27").replace('"', "%22").replace('\\', "%5C")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_cannot_end_its_string() {
        let text = examples(r#"http://a/'"\/"#, &"t".parse().unwrap(), "s3://b/tables/1");
        assert_eq!(text.matches("http://a/%27%22%5C/iceberg").count(), 5, "{text}");
    }
}
