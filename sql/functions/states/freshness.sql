create or replace view kl.freshness
with (security_barrier)
as
select
    s.id as state_id, s.name as state_name,
    w.created_at as last_write_at, w.source as last_write_source,
    a.created_at as last_apply_at, a.version_no as last_apply_version_no,
    a.actor as last_apply_actor,
    r.created_at as last_refresh_at, r.version_no as last_refresh_version_no,
    r.actor as last_refresh_actor,
    now() - greatest(a.created_at, r.created_at) as age,
    (
        select state.drift_failed_no from kl_internal.states as state where state.id = s.id
    ) as drift_failed_version_no,
    a.author as last_apply_author
from kl_internal.visible_states as s
join kl_internal.state_versions as w on w.state_id = s.id and w.version_no = s.version_no
left join lateral (
    select
        v.created_at, v.version_no, v.actor,
        kl_internal.author_name(v.imported, v.identity, v.actor) as author
    from kl_internal.state_versions as v
    where v.state_id = s.id and (v.source = 'apply' or v.imported)
    order by v.version_no desc
    limit 1
) as a on true
left join lateral (
    (
        select coalesce(v.refreshed_at, v.created_at) as created_at, v.version_no, v.actor
        from kl_internal.state_versions as v
        where v.state_id = s.id and v.source = 'refresh' and not v.is_slice_refresh
        order by v.version_no desc
        limit 1
    )
    union all
    select sliced.succeeded_at, sliced.to_no, sliced.actor
    from kl_internal.oldest_slice_refreshes as sliced
    where sliced.state_id = s.id and sliced.succeeded_at is not null
    order by version_no desc
    limit 1
) as r on true;

comment on view kl.freshness is
'When each state was last written, applied and refreshed.

age: the time since the last apply or refresh. Null if there was neither. A state with slices is
as fresh as its least recently refreshed slice. A version that was imported from another backend
counts as an apply, with its original date.';
comment on column kl.freshness.state_id is 'The ID of the state. Join views on it.';
comment on column kl.freshness.state_name is 'The name of the state within its environment.';
comment on column kl.freshness.last_write_at is 'When the current version was written.';
comment on column kl.freshness.last_write_source is 'How the current version was written.';
comment on column kl.freshness.last_apply_at is 'When the last apply saved the state.';
comment on column kl.freshness.last_apply_version_no is 'The version that the last apply saved.';
comment on column kl.freshness.last_apply_actor is 'Who ran the last apply.';
comment on column kl.freshness.last_apply_author is
'The last apply''s author, as in kl.activity.';
comment on column kl.freshness.last_refresh_at is 'When the state was last refreshed.';
comment on column kl.freshness.last_refresh_version_no is 'The version of the last refresh.';
comment on column kl.freshness.last_refresh_actor is 'Who ran the last refresh.';
comment on column kl.freshness.age is 'The time since the last apply or refresh.';
comment on column kl.freshness.drift_failed_version_no is
'The last version that was stored although updating the drift findings failed. A refresh of the
whole state resets it to null.';
