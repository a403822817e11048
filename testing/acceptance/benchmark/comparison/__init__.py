"""Runs the same Kafka clients on Apache Kafka and on Carnax."""
