//! Replaces the AWS signature of a request by the caller that AWS has verified.
//!
//! The function cannot verify a signature, so it proves nothing here. The caller comes only from the request context, which
//! the function URL or API Gateway writes.
//!
//! Design: `docs/dev/design/identity.md`.

use carnax_frontend::IamCaller;
use http::header::{AUTHORIZATION, Entry};
use lambda_http::request::RequestContext;
use lambda_http::{Request, RequestExt};

/// The start of the schemes of Signature Version 4 and 4a.
const SCHEME_PREFIX: &[u8] = b"AWS4-";
/// The start of the parameters of a presigned URL.
const PARAMETER_PREFIX: &str = "X-Amz-";

/// Removes the headers of a signature, and adds the caller as an extension. Other credentials stay.
pub(crate) fn identify(request: &mut Request) {
    let headers = request.headers_mut();
    headers.remove("x-amz-security-token");
    if let Entry::Occupied(entry) = headers.entry(AUTHORIZATION)
        && entry.iter().all(|value| value.as_bytes().starts_with(SCHEME_PREFIX))
    {
        entry.remove();
    }
    match request.request_context_ref().and_then(caller_arn).map(str::parse::<IamCaller>) {
        Some(Ok(caller)) => drop(request.extensions_mut().insert(caller)),
        Some(Err(error)) => tracing::warn!(%error, "IAM caller ignored"),
        None => {}
    }
}

/// A query without the parameters of a presigned URL, which the routes would refuse as unknown.
pub(crate) fn without_signature(query: &str) -> String {
    query.split('&').filter(|pair| !pair.starts_with(PARAMETER_PREFIX)).collect::<Vec<_>>().join("&")
}

/// The output of a Lambda authorizer is in other fields, and is ignored.
fn caller_arn(context: &RequestContext) -> Option<&str> {
    let arn = match context {
        RequestContext::ApiGatewayV2(context) => &context.authorizer.as_ref()?.iam.as_ref()?.user_arn,
        RequestContext::ApiGatewayV1(context) => &context.identity.user_arn,
        _ => return None,
    };
    arn.as_deref().filter(|arn| !arn.is_empty())
}
