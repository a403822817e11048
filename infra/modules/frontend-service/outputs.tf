output "endpoint" {
  description = "Value of CARNAX_ENDPOINT for clients in the network."
  value       = var.tls == null ? "http://${aws_lb.frontend.dns_name}:8080" : "https://${var.tls.host}"
}

output "dns_name" {
  description = "Name of the load balancer."
  value       = aws_lb.frontend.dns_name
}

output "kafka_bootstrap_servers" {
  description = "Value of bootstrap.servers for Kafka clients in the network."
  value       = "${aws_lb.frontend.dns_name}:9092"
}

output "load_balancer" {
  description = "Dimensions of the load balancer metrics."
  value = {
    load_balancer = aws_lb.frontend.arn_suffix
    target_group  = aws_lb_target_group.frontend.arn_suffix
  }
}
