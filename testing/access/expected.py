"""Who may do what. It is written from the purpose of each request, and must not be derived from the product's table of permissions.

A right is an operation and a kind of resource. The rights of Kafka's requests are in testing/identity/kafka_requests.py.
Without the server key, a node refuses each call that is not public.
"""

import itertools
import re

from advice import Advice

# Answered for every caller.
PROBE = "probe"
# Needs no credentials, and shows no data of the cluster.
PUBLIC = "public"
# Accepts every login.
LOGIN = "login"
ADMIN = "admin:cluster"

TOPIC = "/v1/topics/{topic}"
PARTITION = TOPIC + "/partitions/{partition}"
TABLE = "/v1/tables/{topic}"
CATALOG = "/iceberg/v1/namespaces/{namespace}"
SUBJECT = "/registry/subjects/{subject}"
GROUP = "/v1/groups/{group}"
QUEUE = "/v1/queues/{queue}"

# The routes of a frontend by the rights that they need. Parentheses contain alternatives.
ROUTES = {
    PROBE: ["GET /(healthz|readyz)"],
    PUBLIC: ["GET /(|console|console/|console/{*asset}|openapi.json)", "(GET|POST) /v1/login"],
    LOGIN: [
        "GET /v1/(whoami|cluster/name)",
        "GET /iceberg/v1/(config|namespaces|namespaces/{namespace})",
        "GET /registry(|/|/config|/mode|/schemas/types|/schemas/guids/{guid})",
    ],
    "describe:topic": [
        f"GET {TOPIC}(|/offsets|/erasures|/erasures/{{erasure}}|/wakeups)",
        f"GET {PARTITION}/(offsets|fencing-token)",
        f"GET {TABLE}(|/rebuild|/rewrite)",
        f"GET {SUBJECT}/versions(|/{{version}}|/{{version}}/schema|/{{version}}/referencedby)",
        f"POST {SUBJECT}",
        "POST /registry/compatibility/subjects/{subject}/versions(|/{version})",
        "GET /registry/(config|mode)/{subject}",
    ],
    # Records can name the schema of another topic.
    "decode:topic": ["GET /registry/schemas/ids/{id}(|/schema)"],
    "read:topic": [
        f"GET ({TOPIC}/records|{TOPIC}/key|{PARTITION}/records|{TABLE}/rows|{TABLE}/version|{CATALOG}/tables/{{topic}})",
        f"POST (/v1/fetch|{CATALOG}/tables/{{topic}}/sign)",
    ],
    "write:topic": [f"POST (/v1/append|{TOPIC}/records|{PARTITION}/records|{SUBJECT}/versions)", f"PUT {PARTITION}/fencing-token"],
    "write:any_topic": ["GET /v1/producers/{producer}", "POST /v1/producers/{producer}/epoch"],
    "create:topic": [f"PUT {TOPIC}"],
    "alter:topic": [f"PATCH {TOPIC}", f"POST {TABLE}/rewrite"],
    "alter_configs:topic": [f"(PUT|DELETE) ({TOPIC}/wakeups/{{wakeup}}|/registry/config/{{subject}}|/registry/mode/{{subject}})"],
    "delete:topic": [
        f"DELETE ({TOPIC}|{PARTITION}/records|{TABLE}|{SUBJECT}|{SUBJECT}/versions/{{version}}|/v1/deleted-topics/{{topic}}/{{id}})",
        f"POST ({TOPIC}/erasures|{TABLE}/rebuild|{TABLE}/repair|{TABLE}/skip-damaged|/v1/deleted-topics/{{topic}}/{{id}}/undelete)",
    ],
    "describe:group": [f"GET ({GROUP}|{GROUP}/offsets|{QUEUE})"],
    "describe:group read:topic": [f"GET {QUEUE}/messages(|/{{id}})"],
    "read:group": [
        f"POST {GROUP}/members/{{member}}/heartbeat",
        f"DELETE {GROUP}/members/{{member}}",
        f"POST {QUEUE}/(settle|cancel|reschedule|discard|redrive)",
    ],
    "read:group read:topic": [f"POST {GROUP}/(members|offsets|offsets/reset)", f"POST {QUEUE}/receive"],
    "alter_configs:group": [f"POST {QUEUE}/(pause|resume)"],
    "alter_configs:group read:topic": [f"(PUT|PATCH) {QUEUE}"],
    "declare:group read:topic": [f"POST {QUEUE}/declare"],
    "delete:group": [f"DELETE ({GROUP}|{QUEUE})"],
    "delete:group read:topic": [f"POST {QUEUE}/(purge|reset)"],
    "describe:transactional_id": ["GET /v1/transactions/{transaction}"],
    "write:transactional_id": ["POST /v1/transactions/{transaction}/abort"],
    "describe:cluster": [
        "GET (/metrics|/v1/usage|/v1/usage/small-appends|/v1/mirrors|/v1/mirrors/{mirror})",
        "GET /v1/cluster(|/activity|/frontends|/maintenance|/settings)",
    ],
    "alter_configs:cluster": ["PATCH /v1/cluster/settings", "(PUT|DELETE) /registry/(config|mode)"],
    ADMIN: [
        "GET /v1/(tokens|users|acls|acls/explain|disabled-principals)",
        "POST /v1/(tokens|acls|login/explain|cluster/leader|cluster/nodes|cluster/upgrade)",
        "(PATCH|DELETE) /v1/(tokens/{token}|users/{user})",
        "(PUT|DELETE) /v1/(disabled-principals/{principal}|mirrors/{mirror})",
        "DELETE /v1/cluster/nodes/{node}",
        "POST /v1/mirrors/{mirror}/(check|pause|promote|resume|return|take|verify|verify/records)",
    ],
}
# These accept every login, but show a resource only with these rights.
LISTS = {
    "describe:topic": [
        f"GET (/v1/topics|/v1/deleted-topics|/v1/tables|/v1/table-versions|{CATALOG}/tables)",
        "GET /registry/(subjects|schemas|schemas/ids/{id}/subjects|schemas/ids/{id}/versions)",
    ],
    "describe:group": ["GET /v1/(groups|queues)"],
    "describe:transactional_id": ["GET /v1/transactions"],
}
# The HTTP port of a node has no logins.
NODE_ROUTES = {PROBE: ["GET /(healthz|readyz)"], LOGIN: ["GET /(metrics|v1/cluster)"]}
# The status, which that port shows too.
PUBLIC_CALLS = {"DescribeCluster"}
# Where grants differ from the ACLs of that list: a producer id belongs to no topic, and only administrators see the ACLs.
KAFKA_WITH_GRANTS = {("InitProducerId", "write:topic"): "write:any_topic", ("DescribeAcls", "describe:cluster"): ADMIN}
# SaslHandshake, ApiVersions and SaslAuthenticate, which come before the login.
KAFKA_LOGIN_KEYS = {17, 18, 36}

# What a grant allows in addition to describing its resource.
GRANTS = {
    "describe:topic": "",
    "read:topic": "read:topic",
    "write:topic": "write:topic write:any_topic",
    "create:topic": "create:topic",
    "alter:topic": "alter:topic alter_configs:topic delete:topic",
    "describe:group": "",
    "group:group": "read:group declare:group write:transactional_id",
    "alter:group": "alter_configs:group declare:group delete:group",
    "describe:cluster": "",
    "alter:cluster": "alter:cluster alter_configs:cluster",
}
# What a grant also allows if it is for other names.
OF_ANY_NAME = {"read:topic": "decode:topic", "write:topic": "write:any_topic"}
# Whatever the manual advises for a worker, it must not have these.
NOT_FOR_WORKERS = {"alter_configs:group", "delete:group"}


def by_route(table: dict[str, list[str]]) -> dict[str, str]:
    rights = {}
    for needs, patterns in table.items():
        for pattern in patterns:
            for parts in itertools.product(*(part.split("|") for part in re.split("[()]", pattern))):
                assert "".join(parts) not in rights, f"{''.join(parts)} has two expected results"
                rights["".join(parts)] = needs
    return rights


def rights_from(advice: Advice, is_for_own_names: bool) -> set[str]:
    """The rights of a token for the resources of the test."""
    rights = {LOGIN}
    for grant in advice.grants:
        name = f"{grant.operation}:{grant.kind}"
        if name == ADMIN:
            return {LOGIN, ADMIN}

        assert name in GRANTS, f"the {advice} has no expected result: add {name} to GRANTS"
        granted = {*GRANTS[name].split(), f"describe:{grant.kind}", f"describe_configs:{grant.kind}"}
        granted |= {"topic": {"decode:topic"}, "group": {"describe:transactional_id"}}.get(grant.kind, set())
        applies = is_for_own_names or grant.is_wildcard or grant.kind == "cluster"
        rights |= granted if applies else set(OF_ANY_NAME.get(name, "").split())
    return rights - NOT_FOR_WORKERS if advice.is_for_worker else rights
