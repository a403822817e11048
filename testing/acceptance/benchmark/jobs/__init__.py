"""Carnax, NATS JetStream and RabbitMQ as job queues, each with three replicas that write to disk before they answer."""
