"""Queries whose verdict is known, and the states that they read.

WRONG fail, WARNED get only a warning, and RIGHT get none.
"""

from tests.support.states.documents import ENCRYPTED, output, state, without_schema
from tests.support.states.old_states import block

SHOP = "from inventory where state_name = 'shop'"
OLD = "from inventory where state_name = 'old'"
OUTPUTS = "from outputs where state_name = 'shop'"
CHANGES = "from resource_changes where state_name = 'shop'"
DIFFS = (
    "from resource_changes, jsonb_array_elements(changes) as diff"
    " where state_name = 'shop' and type = 'aws_instance'"
)
REFERENCES = "from resource_references where state_name = 'shop'"
AMI = "properties ->> 'ami'"
ID = "properties ->> 'id'"
KINDS = f"with kinds as (select type as kind, count(*) {SHOP} group by 1)"
SIZES = "with sizes as (select state_name as stack, count(*) from inventory group by 1)"
ADDRESS = "properties ->> 'public_ip'"
IMAGES = f"with images as (select address, {AMI} as ami {SHOP})"

MOVED = "state_name = 'moved'"  # its history starts today
HISTORY = f"from resource_changes where {MOVED}"
VERSIONS = f"from state_versions where {MOVED}"
PERIODS = f"from inventory_history where {MOVED}"
LAST_WEEK, TOMORROW = "now() - interval '7 days'", "now() + interval '1 day'"

RULES = ", jsonb_array_elements(properties -> 'ingress') as r"
GROUPS = f"from inventory where {MOVED} and type = 'aws_security_group'"
# Audits that reach an attribute through a subquery. KEY is its name.
INDIRECT = [
    (
        f"with g as (select address, properties -> 'ingress' as rules {GROUPS})"
        " select address from g, jsonb_array_elements(rules) as r where r ->> 'KEY' = '22'"
    ),
    (
        f"select address from (select address, jsonb_array_elements(properties -> 'ingress') as r"
        f" {GROUPS}) as g where r ->> 'KEY' = '22'"
    ),
    (
        f"select from (select jsonb_array_elements(properties -> 'ingress') as r {GROUPS} limit 9)"
        " as g where r ->> 'KEY' = '22'"
    ),
    (
        f"with g as (select properties as p {GROUPS}) select from g"
        " where exists (select from jsonb_array_elements(p -> 'ingress') as r where r ? 'KEY')"
    ),
    (
        f"with g (p) as (select distinct properties {GROUPS}),"
        " h as (select p -> 'ingress' as q from g)"
        " select from h, h as again where h.q -> 0 ->> 'KEY' = '22'"
    ),
    (
        "select from (select state_name, properties from inventory) as i (s, p), states"
        " where s = 'moved' and state_name = s and p #>> '{ingress,0,KEY}' = '22'"
    ),
    (
        f"with rules as (select r {GROUPS.replace('inventory', 'inventory' + RULES)})"
        " select count(*) from rules where r ->> 'KEY' = '22'"
    ),
    (
        "select from inventory, jsonb_array_elements(case jsonb_typeof(properties -> 'ingress')"
        " when 'array' then properties -> 'ingress' else '[]' end) as r"
        f" where {MOVED} and r ->> 'KEY' = '22'"
    ),
    (
        "select from inventory, jsonb_to_record(properties -> 'ingress' -> 0) as r (KEY int)"
        f" where {MOVED} and KEY = 22"
    ),
]

WRONG = [
    f"select address {SHOP} and properties ->> 'public_ipp' = '192.0.2.1'",
    f"select properties ->> 'public_ipp' {SHOP}",
    f"select address {SHOP} and type = 'aws_instanse'",
    f"select address {SHOP} and {ADDRESS} = '192.0.2.1'",
    f"select {AMI}, count(*) {SHOP} group by 1",
    f"select {AMI} = 'treetop' {SHOP}",
    f"select from (select address || ({AMI}) as label {SHOP}) as own where label like '%top'",
    f"select address {OLD} and {ID} = 'a'",
    f"select distinct {ID} {OLD}",
    f"select {ID} {OLD} order by 1 limit 1",
    f"select {ID} as id {OLD} order by id limit 1",
    f"select {ID} {OLD} except select 'a'",
    f"select address from (select * {OLD}) as old where {ID} = 'a'",
    f"select address {SHOP} and {AMI} in ('treetop', '(sensitive value)')",
    "select count(*) from inventory",
    "select address from inventory where state_name = 'shopp'",
    "select address from resource_changes where state_name = 'opened'",
    "select address from drift where state_name = 'shop'",
    f"select address from inventory where {MOVED} and first_seen_at < {LAST_WEEK}",
    f"select min(first_seen_at) from inventory where {MOVED} and first_seen_at < {TOMORROW}",
    f"select address from resource_changes where {MOVED} and created_at > {LAST_WEEK}",
    f"select serial from state_versions where {MOVED} and {LAST_WEEK} <= created_at",
    f"select from state_versions where {MOVED} and created_at between '2020-01-01' and now()",
    f"select from resource_changes where {MOVED} and created_at::date = current_date - 3",
    f"select from resource_changes where {MOVED} and now() - created_at < interval '7 days'",
    f"select from resource_changes where {MOVED} and age(created_at) < interval '7 days'",
    f"select address from resource_changes where {MOVED} and action = 'removed'",
    f"select address from resource_changes where {MOVED} and created_at < {TOMORROW}",
    f"select from resource_changes where {MOVED} and (created_at > {TOMORROW} or type > '')",
    f"select from resource_changes where {MOVED} and created_at::time > '18:00'",
    f"select max(created_at), count(*) from state_versions where {MOVED}",
    f"select max(created_at) {HISTORY} group by address having count(*) < 10",
    f"select count(*), (select max(created_at) {VERSIONS}) {HISTORY}",
    f"select count(*) filter (where created_at > {TOMORROW}), count(*) {HISTORY}",
    f"select address, valid_to is null as is_live {PERIODS}",
    f"select address {PERIODS} and (valid_to is null or type = 'aws_vpc')",
    f"select serial {VERSIONS} and not is_current",
    f"select serial {VERSIONS} and is_current = false",
    f"select {HISTORY} and created_at > {TOMORROW} and address in (select address {HISTORY})",
    (
        f"with own as (select * {HISTORY})"
        " (table own order by created_at desc limit 1) union all table own"
    ),
    (
        "select from resource_changes as c join inventory as i using (state_id, address)"
        f" where c.{MOVED} and i.{MOVED} and i.changed_at > {TOMORROW}"
    ),
    f"select address from inventory_history where {MOVED} and valid_to > {LAST_WEEK}",
    f"select author from activity where {MOVED} and created_at > {LAST_WEEK}",
    f"select author from list_activity(p_since => {LAST_WEEK})",
    f"select address from inventory_at({LAST_WEEK}) where {MOVED}",
    f"select count(*) {HISTORY} and version_no > 0",
    (
        "select from resource_changes as a join resource_changes as b using (address)"
        f" where a.{MOVED} and b.{MOVED} and a.created_at > {TOMORROW}"
    ),
    f"select address {SHOP} order by {AMI} limit 1",
    f"select {AMI} as ami {SHOP} order by ami limit 1",
    f"select address from (select address, {AMI} as ami {SHOP} order by ami) as own limit 1",
    f"select row_number() over () from (select {AMI} {SHOP} order by 1) as own",
    f"select from (select properties as p {SHOP}) as own where p ->> 'ami' = 'treetop'",
    (
        f"select from (select address {SHOP}) as a, (select type {OLD} limit 1) as b"
        " where type = 'aws_instanse'"
    ),
    "select address from module_calls where source like '%/vpc/aws'",
    f"select address {CHANGES} and action = 'deleted'",
    "select address from diff_versions('shop') where change = 'updated'",
    f"with own as (select * {CHANGES}) select from own where action in ('added', 'created')",
    "select from apply_runs as run join states using (state_id) where run.status = 'failure'",
    f"select {DIFFS} and diff ->> 'path' = 'public_ipp'",
    "select from state_versions where state_name = 'shopp'",
    f"select {REFERENCES} and used_state_name = 'shopp'",
    f"select {REFERENCES} and used_state_name = 'old'",
    f"select {REFERENCES}",
    f"select address {SHOP} and properties::text like '%treetop%'",
    f"select name {OUTPUTS} and value::text like '%treetop%'",
    "select from inventory join states as s using (state_id) where s.state_name = 'shopp'",
    f"select value {OUTPUTS} and name = 'zones'",
    "select from outputs where name = 'zones' and state_name like 'sh%'",
    f"{IMAGES} select address from images where ami = 'treetop'",
    f"{IMAGES} select address from images order by ami limit 1",
    f"{IMAGES} select distinct * from images",
    f"{IMAGES} select ami, count(*) from images group by 1",
    f"{IMAGES} select from images where images::text like '%treetop%'",
    f"{IMAGES} select from images as renamed (a, b) where b = 'treetop'",
    f"{IMAGES} select from images join (select 'treetop' as ami) as wanted using (ami)",
    f"{IMAGES} select from images natural join (select 'treetop' as ami) as wanted",
    f"{IMAGES} select from (select ami as image from images) as own where image = 'treetop'",
    f"{IMAGES} select from (select * from images) as own where ami = 'treetop'",
    f"{IMAGES} select from (select '' as a, '' as b union all table images) as t where b > ''",
    f"select from (select '' as image union all select {AMI} {SHOP}) as own where image > ''",
    f"select * from (select {AMI} {SHOP} order by 1) as own limit 1",
    f"select from (select (select {AMI} {SHOP} limit 1) as image) as own where image > ''",
    f"select * from (select properties ->> 'public_ipp' as ip {SHOP}) as own",
    f"""select {CHANGES} and changes @> '[{{"path": "ami", "new": "treetop"}}]'""",
    f"""select {CHANGES} and changes @> '[{{"old": "treetop"}}]'""",
    f"""select {CHANGES} and changes @? '$[*] ? (@.new == "treetop")'""",
    f"select {DIFFS} and diff ->> 'path' = 'ami' and diff ->> 'new' = 'treetop'",
    f"select {DIFFS} and diff ->> 'path' <> 'id' and diff ->> 'new' = 'treetop'",
    f"select {DIFFS} and (diff ->> 'path' = 'id' or diff ->> 'new' = 'treetop')",
    f"""select {DIFFS} and changes @> '[{{"path": "public_ipp"}}]'""",
    "select from diff_versions('shop') where changes -> 0 ->> 'new' = 'treetop'",
    f"select address {SHOP} and provider = 'aws'",
    f"select address {SHOP} and module = 'network'",
    f"{KINDS} select from kinds where kind = 'aws_instanse'",
    f"{SIZES} select from sizes where stack = 'shopp'",
    f"{SIZES} select from sizes where stack = 'vault'",
    (
        f"{SIZES} select from (select *, rank() over (order by count) from sizes) as ranked"
        " where stack = 'shop'"
    ),
    "select from inventory group by state_name having state_name = 'shopp'",
    f"select {HISTORY} group by address having count(*) filter (where created_at > {TOMORROW}) > 0",
    "select count(*) from inventory where state_name <> 'shop'",
    "select count(*) from inventory where state_name like 'v%'",
    "select count(*) from inventory where state_name <> any ('{vault,shop}')",
    "select count(*) from inventory where state_name <> 'vault' or type = 'aws_vpc'",
    "select from inventory left join outputs as o using (state_id) where o.name is null",
    (
        "select from inventory as i left join states as s"
        " on s.state_id = i.state_id and s.state_name = 'shop'"
    ),
    "select from inventory i, states s where s.state_id <> i.state_id and s.state_name = 'shop'",
]
WARNED = [
    f"select {HISTORY} and created_at < {TOMORROW} order by created_at desc limit 5",
    f"select first_seen_at from inventory where {MOVED} and changed_at > {TOMORROW}",
    f"select {ADDRESS} {SHOP}",
    "select state_name from module_calls where source like '%/vpc/aws' or not known",
    f"select * {OLD}",
    f"select properties, resource_id {OLD} order by address limit 5",
    f"select {ID} {OLD} order by 1",
    f"with own as (select address, resource_id, {ID} as id {OLD}) select * from own",
    f"select {ID} {OLD} union all select {AMI} {SHOP}",
    f"select {AMI} <> 'treetop' as masked {SHOP} and {AMI} in ('treetop', '(sensitive value)')",
    "select * from inventory where state_name = 'moved'",
    "select * from inventory where state_name = 'opened'",
    "select max(created_at) from state_versions where state_name = 'moved'",
    f"select created_at, address from resource_changes where {MOVED} order by 1 desc limit 5",
    f"select address from resource_changes where {MOVED} and version_no = 1",
    f"select serial from state_versions where {MOVED} and is_current",
    (
        "select v.actor from resources as r join state_versions as v on v.state_id = r.state_id"
        f" and v.version_no = r.create_version_no where r.{MOVED} and v.{MOVED}"
    ),
    f"select serial {VERSIONS} and is_current = true",
    f"select now() - max(created_at) {VERSIONS}",
    f"select state_name {VERSIONS} group by 1 having max(created_at) < now()",
    f"select distinct on (state_name) actor {VERSIONS} order by state_name, created_at desc",
    f"select * from (select * {HISTORY}) as own order by created_at desc limit 5",
    f"(select created_at {HISTORY}) union select now() order by created_at desc limit 5",
    (
        f"select (select count(*) {HISTORY} and version_no = state_versions.version_no)"
        f" {VERSIONS} and is_current"
    ),
    f"select address {PERIODS} and valid_to is null",
    f"select address {PERIODS} and (valid_to is null or valid_to > {TOMORROW})",
]
RIGHT = [
    f"select name {OUTPUTS} and name = 'zone' and value::text like '%north%'",
    f"select name {OUTPUTS} and not sensitive and value::text like '%north%'",
    f"select address from inventory where {MOVED} and properties::text like '%sg-1%'",
    f"select address {CHANGES} and action in ('added', 'removed')",
    f"select from (select upper(action) as action {CHANGES}) as own where action = 'ADDED'",
    f"select {DIFFS} and diff ->> 'path' = 'public_ip'",
    f"select address from inventory_at({LAST_WEEK}) where state_name = 'shop'",
    f"select {REFERENCES} and used_state_name = 'moved'",
    f"{IMAGES} select ami from images where address like 'aws%' order by ami",
    f"{IMAGES}, own as (select * from images) select ami from own where address > ''",
    f"{IMAGES}, own as (select ami as image from images) table own",
    f"{IMAGES} select address, count(*) from images group by address",
    f"select * from (select {AMI} {SHOP} union all select {AMI} {SHOP}) as own",
    f"select (select {AMI} {SHOP} and address = 'aws_instance.b') as ami",
    f"select * from (select name, value {OUTPUTS}) as own",
    f"select * from (select properties as everything {SHOP}) as own",
    f"""select {CHANGES} and changes @> '[{{"path": "ami"}}]'""",
    f"""select {CHANGES} and changes @> '[{{"path": "id", "new": "i-1"}}]'""",
    f"select diff ->> 'old', diff ->> 'new' {DIFFS} and diff ->> 'path' = 'ami'",
    f"select {DIFFS} and diff ->> 'path' = 'id' and diff ->> 'new' = 'i-1'",
    f"select format('%s -> %s', diff ->> 'old', diff ->> 'new') {DIFFS}",
    f"select address || ': ' || ({AMI}) {SHOP}",
    f"select * from (select address, {AMI} as ami {SHOP} order by ami) as own",
    f"with own as (select * {HISTORY}) select count(*) from own where created_at > {TOMORROW}",
    f"select {PERIODS} and tstzrange(valid_from, valid_to) @> {TOMORROW}",
    f"select address from resource_changes where {MOVED} and created_at > {TOMORROW}",
    f"select * from inventory where {MOVED} and changed_at < {TOMORROW} order by changed_at",
    f"select from inventory where {MOVED} and changed_at::date > current_date + 2",
    f"select from inventory where {MOVED} and now() - first_seen_at < interval '-1 day'",
    f"select address {SHOP} and provider like '%/aws%' and module <> 'module.network'",
    f"{KINDS} select from kinds where kind = 'aws_instance'",
    f"{SIZES} select from sizes where stack = 'shop'",
    "select from inventory group by state_name having state_name = 'shop'",
    "select count(*) from inventory where state_name <> 'vault'",
    "select count(*) from inventory where state_name not in ('vault', 'old')",
    "select count(*) from inventory where state_name not like 'v%'",
    "select count(*) from resource_changes where state_name like 'sh%'",
    "select from inventory join states as s using (state_id) where s.state_name = 'shop'",
    (
        "select from states as s left join inventory as i on i.state_id = s.state_id"
        " where s.state_name like 'sh%'"
    ),
    "select from outputs where name = 'zone' and state_name not in ('shop', 'vault')",
    (
        "select r.id from inventory, jsonb_to_record(properties) as r (id text, ingress jsonb)"
        " where state_name in ('moved', 'opened') and type in ('aws_vpc', 'aws_security_group')"
    ),
    (
        "select from inventory, jsonb_array_elements(case type when 'aws_security_group'"
        " then properties -> 'ingress' else jsonb_build_array(jsonb_build_object('port', 1)) end)"
        f" as r where {MOVED} and r ->> 'port' = '22'"
    ),
]
WRONG += [sql.replace("KEY", "toport") for sql in INDIRECT]
RIGHT += [sql.replace("KEY", "to_port") for sql in INDIRECT]


def add_states(server):
    marked = block("aws_instance", {"id": "i-1", "ami": "treetop", "public_ip": "192.0.2.1"})
    marked["instances"][0]["sensitive_attributes"] = [[{"type": "get_attr", "value": "ami"}]]
    older = block("aws_instance", {"id": "i-2", "ami": "ami-2"}, "b")
    outputs = {"zone": output("north"), "login": output("treetop", sensitive=True)}
    server.backend("shop").post(state(1, marked, older, outputs=outputs)).raise_for_status()
    server.backend("old").post(without_schema("a")).raise_for_status()
    server.backend("opened").post(ENCRYPTED).raise_for_status()
    opened = state(50, block("aws_vpc", {"id": "vpc-2"}))
    server.backend("opened").post(opened).raise_for_status()
    server.backend("vault").post(ENCRYPTED).raise_for_status()
    moved = state(40, block("aws_security_group", {"id": "sg-1", "ingress": [{"to_port": 22}]}))
    server.backend("moved").post(moved, source="import").raise_for_status()
