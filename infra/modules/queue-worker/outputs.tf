output "function_name" {
  value = aws_lambda_function.worker.function_name
}

output "principal" {
  description = "The name of the worker in ACLs, if it signs its requests."
  value       = "User:${aws_iam_role.worker.arn}"
}
