-- Derive from existing history what writes record for masking. This can run more than once. It
-- repeats rules of writing/sensitive_marks.sql, since migrations run before functions are deployed.

-- body: json operators fail on some \u escapes, so these are disarmed.
create view kl_internal.stored_objects as
select
    o.state_id, o.id, o.opened_no, o.closed_no, o.path, b.config_path, b.mode, b.type, v.source,
    o.unmarked or coalesce(v.terraform_version, '')
        !~ '^v?(1\.([89]|[1-9]\d+)|[2-9]|[1-9]\d+)(\.|$)' as unmarked,
    strpos(o.body::text, '(scrubbed)') > 0 as scrubbed,
    replace(o.body::text, '\u', '\/u')::json as body
from kl_internal.objects as o
join kl_internal.blocks as b on b.state_id = o.state_id and b.digest = o.block
join kl_internal.state_versions as v on v.state_id = o.state_id and v.version_no = o.opened_no;

-- Copies of what Terraform before 1.8 wrote: in the same state, or moved to another one.
with contents as materialized (
    select
        o.state_id, o.id, o.source, o.unmarked,
        sha256(convert_to(
            concat(o.type, o.body -> 'attributes', o.body -> 'sensitive_attributes'), 'UTF8'
        )) as content
    from kl_internal.stored_objects as o
    where o.mode <> 'output' and o.type in (
        select u.type
        from kl_internal.stored_objects as u
        where u.unmarked and u.closed_no is not null
    )
)
update kl_internal.objects as o
set unmarked = true
from (
    select
        c.state_id, c.id,
        not c.unmarked and bool_or(c.unmarked) over (partition by c.content)
            and bool_or(c.unmarked or c.source = 'move') over (partition by c.content, c.state_id)
            as is_copy
    from contents as c
) as c
where c.is_copy and o.state_id = c.state_id and o.id = c.id;

-- Renames: a version closed an object and opened it at another address. A move keeps the body, and
-- may end in another state.
with sides as materialized (
    select
        o.state_id, o.id, o.path, o.config_path, o.mode, o.type, s.side,
        case when v.source <> 'move' then v.id end as version_id
    from kl_internal.stored_objects as o
    cross join lateral (values (o.closed_no, -1), (o.opened_no, 1)) as s (version_no, side)
    join kl_internal.state_versions as v on v.state_id = o.state_id and v.version_no = s.version_no
),
identified as (
    select
        s.state_id, s.config_path, s.mode, s.type, s.version_id, sum(s.side) as side,
        sha256(convert_to(coalesce(
            case when s.version_id is null then o.body::text end,
            nullif(o.body #>> '{attributes,id}', ''), o.body ->> 'attributes', o.body ->> 'value'
        ), 'UTF8')) as identity
    from (
        select
            s.*, min(s.side) over w < max(s.side) over w and (
                s.version_id is null or min(s.config_path) over w < max(s.config_path) over w
            ) as is_candidate
        from sides as s
        window w as (partition by s.version_id, s.mode, s.type)
    ) as s
    join kl_internal.stored_objects as o on o.state_id = s.state_id and o.id = s.id
    where s.is_candidate
    group by s.state_id, s.path, s.config_path, s.mode, s.type, s.version_id, identity
    having sum(s.side) <> 0 or s.version_id is null
),
paired as (
    select
        i.state_id, i.config_path, first_value(i.state_id) over w as other_state_id,
        first_value(i.config_path) over w as other_path,
        i.version_id is null or min(i.side) over w < max(i.side) over w as is_rename
    from identified as i
    where i.identity is not null
    window w as (partition by i.version_id, i.mode, i.type, i.identity)
)
insert into kl_internal.renames (state_id, config_path, other_state_id, other_path, other_digest)
select distinct
    r.*, encode(substr(sha256(convert_to(r.other_path, 'UTF8')), 1, 16), 'hex')::uuid
from paired as p
cross join lateral (
    values
        (p.state_id, p.config_path, p.other_state_id, p.other_path),
        (p.other_state_id, p.other_path, p.state_id, p.config_path)
) as r (state_id, config_path, other_state_id, other_path)
where p.is_rename and (p.state_id, p.config_path) <> (p.other_state_id, p.other_path)
on conflict do nothing;

-- kl scrub used to replace text in attribute names, which detached them from their marks.
with recursive fields (state_id, config_path, steps, key, value) as (
    select o.state_id, o.config_path, '[]'::jsonb, '', o.body -> 'attributes'
    from kl_internal.stored_objects as o
    where o.scrubbed
    union all
    select f.state_id, f.config_path, f.steps || e.step, e.key, e.value
    from fields as f
    cross join lateral (
        select
            case
                when strpos(e.key, '/u') > 0 then '{}'  -- a disarmed escape: match any key
                else jsonb_build_object('type', 'get_attr', 'value', e.key)
            end,
            e.key, e.value
        from json_each(case json_typeof(f.value) when 'object' then f.value end) as e
        union all
        select '{}', '', e.value
        from json_array_elements(case json_typeof(f.value) when 'array' then f.value end) as e
    ) as e (step, key, value)
    where strpos(f.value::text, '(scrubbed)') > 0
)
insert into kl_internal.sensitive_marks (state_id, config_path, digest, marks)
select f.state_id, f.config_path, gen_random_uuid(), jsonb_agg(distinct f.steps)
from fields as f
where strpos(f.key, '(scrubbed)') > 0
group by f.state_id, f.config_path;

with recursive shared (state_id, config_path, marks) as (
    select m.state_id, m.config_path, m.marks from kl_internal.sensitive_marks as m
    union
    select r.other_state_id, r.other_path, s.marks
    from shared as s
    join kl_internal.renames as r on r.state_id = s.state_id and r.config_path = s.config_path
)
insert into kl_internal.sensitive_marks (state_id, config_path, marks, digest)
select n.*, gen_random_uuid()
from (
    select s.* from shared as s
    except
    select m.state_id, m.config_path, m.marks from kl_internal.sensitive_marks as m
) as n;

drop view kl_internal.stored_objects;
