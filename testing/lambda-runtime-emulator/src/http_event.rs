//! Lambda events for HTTP requests without a body or with a JSON body.

use serde_json::{Value, json};

/// The event of a function URL. It has the format of an HTTP API with the default stage.
pub fn function_url(method: &str, path: &str, query: &str, body: Option<&str>) -> Value {
    http_api("$default", method, path, query, body)
}

/// The event of an HTTP API of API Gateway (payload format 2.0).
pub fn http_api(stage: &str, method: &str, path: &str, query: &str, body: Option<&str>) -> Value {
    let path = if stage == "$default" { path.to_owned() } else { format!("/{stage}{path}") };
    json!({
        "version": "2.0", "routeKey": "$default", "rawPath": path, "rawQueryString": query,
        "headers": {"content-type": "application/json", "host": "id.lambda-url.us-east-1.on.aws"},
        "requestContext": {
            "accountId": "1", "apiId": "id", "domainName": "id.lambda-url.us-east-1.on.aws", "domainPrefix": "id",
            "http": {"method": method, "path": path, "protocol": "HTTP/1.1", "sourceIp": "127.0.0.1", "userAgent": "test"},
            "requestId": "r", "routeKey": "$default", "stage": stage, "time": "12/Mar/2020:19:03:58 +0000", "timeEpoch": 1,
        },
        "body": body, "isBase64Encoded": false,
    })
}

/// The event of a REST API of API Gateway (payload format 1.0).
pub fn rest_api(stage: &str, method: &str, path: &str, query: &[(&str, &str)]) -> Value {
    let query: serde_json::Map<String, Value> =
        query.iter().map(|(name, value)| ((*name).to_owned(), json!([value]))).collect();
    json!({
        "resource": "/{proxy+}", "path": path, "httpMethod": method,
        "headers": {"Host": "api.example"}, "multiValueHeaders": {"Host": ["api.example"]},
        "queryStringParameters": null, "multiValueQueryStringParameters": query,
        "pathParameters": null, "stageVariables": null,
        "requestContext": {
            "accountId": "1", "resourceId": "r", "stage": stage, "requestId": "r", "resourcePath": "/{proxy+}",
            "httpMethod": method, "apiId": "id", "path": format!("/{stage}{path}"), "identity": {"sourceIp": "127.0.0.1"},
        },
        "body": null, "isBase64Encoded": false,
    })
}

/// The event of an Application Load Balancer.
pub fn load_balancer(method: &str, path: &str, query: &[(&str, &str)]) -> Value {
    let query: serde_json::Map<String, Value> =
        query.iter().map(|(name, value)| ((*name).to_owned(), json!(value))).collect();
    json!({
        "requestContext": {"elb": {"targetGroupArn": "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/x/1"}},
        "httpMethod": method, "path": path, "queryStringParameters": query,
        "headers": {"host": "lb-1.us-east-1.elb.amazonaws.com"}, "body": "", "isBase64Encoded": false,
    })
}

/// Adds the headers of a request that was signed with Signature Version 4. The signature is not valid.
pub fn signed(mut event: Value) -> Value {
    let authorization = "AWS4-HMAC-SHA256 Credential=test/20200312/us-east-1/lambda/aws4_request, \
                         SignedHeaders=host;x-amz-date, Signature=00";
    for (name, value) in [("authorization", authorization), ("x-amz-date", "20200312T190358Z")] {
        event["headers"][name] = value.into();
        if let Some(headers) = event.get_mut("multiValueHeaders") {
            headers[name] = json!([value]);
        }
    }
    event
}

/// The event of a signed request after IAM has authenticated its caller, such as
/// `arn:aws:sts::123456789012:assumed-role/NAME/SESSION`. Load balancers have no IAM authorization.
pub fn from_iam_caller(event: Value, arn: &str) -> Value {
    let mut event = signed(event);
    let account = arn.split(':').nth(4);
    if event["version"] == "2.0" {
        event["requestContext"]["authorizer"] = json!({"iam": {
            "accessKey": "test", "accountId": account, "callerId": "id", "cognitoIdentity": null,
            "principalOrgId": null, "userArn": arn, "userId": "id",
        }});
    } else if let Some(identity) = event.pointer_mut("/requestContext/identity") {
        identity["accountId"] = account.into();
        identity["userArn"] = arn.into();
    }
    event
}
