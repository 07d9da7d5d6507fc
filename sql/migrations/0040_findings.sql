-- A row of the table drift becomes one finding. functions/drift/about_drift.sql has the model.
-- The installer divides the open and the accepted rows of earlier releases (split_stored_drift).
-- reported_id and imported_id are now unused. They stay, because the old views still depend on them
-- here, and dropping those would drop the views that analysts have built on them.
update kl_internal.drift as drift
set after_id = case
        when drift.kind = 'deleted' then drift.after_id
        else coalesce(drift.reported_id, drift.after_id)
    end,
    reported_id = null, imported_id = null
where drift.reported_id is not null or drift.imported_id is not null;

alter table kl_internal.drift
    -- Empty if the row is about the whole object.
    add column argument text not null default '',
    -- The digest of an element's key, or null.
    add column element uuid,
    -- The element should not exist, even if the object before_id has it.
    add column is_added boolean not null default false,
    add column found_at timestamptz,
    -- The refresh that found it. Null: an apply or a pushed document did.
    add column run_id uuid,
    -- The version found_no has stored the object just as its provider returned it.
    add column is_stored boolean not null default true,
    -- A state's first refresh discovered it in the stored values.
    add column is_inherited boolean not null default false,
    add column is_announced boolean not null default true,
    -- Why no plan could tell whether the configuration has adopted it.
    add column plan_problem text,
    -- state_id while the finding is open, or accepted and not yet over.
    add column watched_state uuid
        generated always as (case when settled_no is null then state_id end) stored;

alter table kl_internal.drift alter column is_announced set default false;

update kl_internal.drift as drift
set found_at = coalesce(version.refreshed_at, version.created_at),
    run_id = (
        select run.id
        from kl_internal.refresh_runs as run
        where run.state_id = drift.state_id and run.to_no = drift.found_no
        limit 1
    )
from kl_internal.state_versions as version
where version.state_id = drift.state_id and version.version_no = drift.found_no;

-- Every page of the web UI counts the drift that needs attention, now including older drift.
drop index kl_internal.drift_current_idx;
create index drift_listed_idx on kl_internal.drift (state_id)
    where settled_at is null and kind in ('changed', 'deleted');
create index drift_watched_idx on kl_internal.drift (watched_state, path)
    where watched_state is not null;
create index drift_settled_idx on kl_internal.drift (state_id, path, settled_at)
    where settled_at is not null;

-- The digests of the refreshed attributes that differ from the stored ones, by name.
alter table kl_internal.found_drift add column arguments jsonb;

-- Whether the refresh knew the configuration. Null: it has judged no object.
alter table kl_internal.refresh_runs add column had_configuration boolean;

-- The names of the arguments that a resource block sets, as kl last read them in its root module.
create table kl_internal.block_arguments (
    state_id     uuid not null,
    config_path  text collate "C" not null,
    names        text[] not null,
    constraint block_arguments_pkey primary key (state_id, config_path),
    constraint block_arguments_state_id_fkey
        foreign key (state_id) references kl_internal.states (id) on delete cascade
);

-- The object id owns an element of another object's shared argument, or all of it if element is
-- null. Both are digests. account: the object's, if it is known and matters. This and the next
-- table are only a cache: see functions/drift/claims.sql.
create table kl_internal.claims (
    state_id  uuid not null,
    id        bigint not null,
    argument  uuid not null,
    element   uuid,
    account   text
);

create index claims_argument_idx on kl_internal.claims (argument);
create index claims_object_idx on kl_internal.claims (state_id, id);
alter table kl_internal.claims replica identity full;

-- The claims of a state's objects are indexed up to the highest of these versions.
create table kl_internal.claimed_versions (
    state_id    uuid not null,
    version_no  bigint not null
);

create index claimed_versions_state_idx on kl_internal.claimed_versions (state_id, version_no);
alter table kl_internal.claimed_versions replica identity full;

-- What a provider returned for the object stored_id. live_id is null if the object is gone.
create type kl_internal.reading as (
    stored_id    bigint,
    live_id      bigint,
    -- Only these attributes of live_id are known to be the provider's. Null: all are.
    arguments    text[],
    -- The object is gone, but stays in the state.
    is_kept      boolean,
    -- The provider that did not find the object may have searched the wrong place.
    is_doubtful  boolean
);

-- Where some readings come from.
create type kl_internal.reading_origin as (
    state_id    uuid,
    -- The version that stores the readings, or else the current one.
    version_no  bigint,
    is_stored   boolean,
    -- The refresh. Null for an apply or a pushed document.
    run_id      uuid,
    -- This is the state's first refresh.
    is_first    boolean,
    -- When the providers began to read.
    read_at     timestamptz,
    -- The time of all findings that these readings open or end.
    judged_at   timestamptz
);

-- An argument of an object, or one element of it, with the values that decide about its finding.
-- Each value has the form {argument: value}.
create type kl_internal.part as (
    argument      text,
    element       uuid,
    stored        jsonb,
    live          jsonb,
    -- Null without a plan.
    planned       jsonb,
    -- Nothing manages this element, so it should not exist, whatever is stored.
    is_unowned    boolean,
    -- Another object answers for the part.
    is_delegated  boolean
);
