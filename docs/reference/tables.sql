-- The current tables of Kilolock, with their columns, constraints and indexes. They are private:
-- query the views of schema kl instead (docs/reference/views-and-functions.md).
--
-- `make docs` writes this file from a migrated database and the comments in sql/migrations. It is
-- for reading, and is never installed. It omits types, privileges and storage settings.

-- A role with rows here sees only these environments. Any other analyst sees all. So a row stays
-- when its environment moves to another database.
create table kl_internal.analyst_environments (
    login           text not null,
    environment_id  uuid not null,
    constraint analyst_environments_pkey primary key (login, environment_id)
);

-- One apply, finished or not, by kl apply or by a client of the state engine protocol.
create table kl_internal.apply_runs (
    state_id           uuid not null,
    id                 uuid not null default gen_random_uuid(),
    from_no            bigint not null,
    actor              text not null,
    principal          text not null,
    status             text not null default 'running',
    source_serial      numeric(20,0),
    committed_serial   numeric(20,0),
    info               jsonb not null default '{}'::jsonb,
    resources_planned  integer,
    resources_applied  integer,
    error_summary      text,
    started_at         timestamptz not null default clock_timestamp(),
    finished_at        timestamptz,
    -- implicit: the client reserved under an ID of its own and has not begun a run with that ID.
    -- Such a run ends when its reservations are released.
    implicit           boolean not null default false,
    -- A scoped kl apply is an apply run whose locks and writes are Terraform's own. lane: null for
    -- a client of the protocol. slice, who: how Terraform's lock will look; who is null if it takes
    -- none. lock_id: that lock. blocks: the configuration addresses that the plan changes. slice is
    -- '' for the whole state, and null if the run did not record it.
    lane               text,
    slice              text,
    who                text,
    lock_id            text,
    git_commit         text,
    blocks             text[],
    -- has_reads: kl has recorded the outputs that this run uses.
    has_reads          boolean not null default false,
    -- Evidence for the guard against reverts. See functions/plans/last_runs.sql. run_objects has
    -- all objects that the run's plan changes.
    has_objects        boolean not null default false,
    -- The run is a CI job without KL_ACTOR, so its actor is only a user and a host.
    is_unnamed_job     boolean not null default false,
    -- The client's description of its edits. No view shows its hashes of uncommitted files.
    source             jsonb,
    -- Evidence that a saved plan is stale. See functions/plans/stale_causes.sql. The hash of the
    -- text of each block that the run's plan changes, and of each module call around one, by
    -- address. No view shows them: a short secret could be guessed from its hash.
    block_texts        jsonb,
    -- The dependencies that the run reads only in single instances of their modules.
    module_reads       text[],
    -- Terraform applies a plan that was saved earlier.
    is_saved_plan      boolean not null default false,
    -- Who was signed in for a run. See functions/access/people.sql. The name that an identity
    -- provider has proven. Null for a CI job's token, or a stored one.
    person             text,
    -- The client is no CI job and was given no actor, so the person outranks the actor.
    has_default_actor  boolean not null default false,
    -- Copies of the slice's columns, which outlast the slice.
    unread_keys        kl_internal.paths,
    key_reads          jsonb,
    -- Until now, kl.finish_scoped_apply set slice to null to record the end of a run. From now on,
    -- the slice stays. The runs that have already ended keep a null in both slice columns: it is
    -- unknown. kl apply has begun the run, and has not reported its end. Such a run may have any
    -- status: an aborted or expired run can still save, and be recovered. False for a client of the
    -- protocol.
    awaits_finish      boolean not null default false,
    -- The permanent slice in the address of the client's root module. It is '' if kl apply has run
    -- on the whole state. Null: the run did not record it.
    root_slice         text,
    -- What a run of kl apply was computed from: {ADDRESS: {"digest", "reads"}}. See
    -- functions/plans/record_run_inputs.sql. No view shows it: a short secret could be guessed from
    -- its hash.
    inputs             jsonb,
    -- Evidence that a plan is stale. See functions/plans/changed_source.sql. The keyed hashes of
    -- the values that the run's changed instances read, and of the inputs that their loops combine.
    -- No view shows them. Null if the client has sent none.
    shared_values      jsonb,
    -- The actions of a run's plan, which decide the history. See
    -- functions/history/planned_actions.sql. The objects whose place the plan gives to new ones.
    -- Null if its actions are unknown.
    replaced_ids       bigint[],
    -- The enforced policies that the plan has passed, or that an administrator has overridden.
    admitted_by        text[],
    -- Set when the run's lock is released. See functions/locks/overdue_runs.sql.
    overdue_at         timestamptz,
    constraint apply_runs_pkey primary key (state_id, id),
    constraint apply_runs_lane_check check (lane = any (array['native-slice',
        'full-trunk-fallback'])),
    constraint apply_runs_state_id_fkey foreign key (state_id) references kl_internal.states(id) on
        delete cascade,
    constraint apply_runs_status_check check (status = any (array['running', 'committed', 'failed',
        'aborted', 'expired']))
);
create index apply_runs_awaiting_idx on kl_internal.apply_runs (state_id, slice) where
        awaits_finish;
create index apply_runs_finished_idx on kl_internal.apply_runs (state_id, finished_at);
create index apply_runs_id_idx on kl_internal.apply_runs (id);
create index apply_runs_invocation_idx on kl_internal.apply_runs using hash (coalesce(nullif(info
        ->> 'invocation', ''), id::text));
create index apply_runs_started_idx on kl_internal.apply_runs (started_at);
create index apply_runs_state_started_idx on kl_internal.apply_runs (state_id, started_at);
create index apply_runs_status_idx on kl_internal.apply_runs (state_id, status) where status <>
        'committed';

-- The types of attributes, from the catalog and from kl provider import. They decide the columns of
-- typed views (functions/typed_views), and never what is masked. Rows are only added.
create table kl_internal.attribute_types (
    type      text not null,
    -- of releases
    digest    uuid not null,
    -- an array; kl.import_provider_schemas has its grammar
    releases  jsonb not null,
    constraint attribute_types_pkey primary key (type, digest)
);

-- The names of the arguments that a resource block sets, as kl last read them in its root module.
create table kl_internal.block_arguments (
    state_id     uuid not null,
    config_path  text collate "C" not null,
    names        text[] not null,
    constraint block_arguments_pkey primary key (state_id, config_path),
    constraint block_arguments_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);

-- The fields that the instances of a resource share in a state file. An output has a block, too
-- (mode output). extra: the fields that Kilolock does not know.
-- config_path: the path of the address without instance keys.
create table kl_internal.blocks (
    state_id     uuid not null,
    digest       uuid not null,
    mode         text not null,
    type         text not null,
    name         text not null,
    module       text,
    provider     text,
    extra        json,
    config_path  text collate "C" not null,
    constraint blocks_pkey primary key (state_id, digest),
    constraint blocks_mode_check check (mode = any (array['managed', 'data', 'output']))
);
create index blocks_config_path_idx on kl_internal.blocks (state_id, config_path);
create index blocks_type_idx on kl_internal.blocks (type, state_id);

-- Objects whose cached rows may be missing or stale; null stands for all objects of the state.
-- There is no foreign key, because checking it would wait for the state's writer.
create table kl_internal.cache_backlog (
    state_id    uuid not null,
    batch       uuid not null default gen_random_uuid(),
    object_ids  bigint[],
    constraint cache_backlog_pkey primary key (state_id, batch)
);

-- Versions whose rows in change_index and location_counts may be missing or stale.
create table kl_internal.change_backlog (
    state_id  uuid not null,
    batch     uuid not null default gen_random_uuid(),
    versions  int8multirange not null,
    constraint change_backlog_pkey primary key (state_id, batch)
);

-- The resource objects that each version wrote or removed. Only a cache: see
-- functions/cache/index_changes.sql. The visible ID is its only value.
create table kl_internal.change_index (
    state_id           uuid not null,
    version_no         bigint not null,
    created_at         timestamptz not null,
    old_id             bigint,
    new_id             bigint,
    state_name         text not null,
    address            text not null,
    deposed            text,
    type               text not null,
    -- null if kl.resource_changes does not list the row
    change             text,
    action             text,
    -- the version wrote this content of a managed object
    is_inventory       boolean not null,
    is_global          boolean not null,
    hidden_cause       text,
    resource_id        text,
    hidden_attributes  jsonb,
    -- The paths of the strings with hidden words, without list indexes. Null if there are none. See
    -- functions/notices/past_hidden_words.sql.
    hidden_word_paths  text[],
    -- The masked attributes of new_id. The next five columns derive from them.
    attributes         jsonb,
    hidden_words       text[],
    tags               jsonb,
    tags_status        text,
    account            text,
    region             text,
    -- The revision from which the column changes leads to new_id.
    compared_id        bigint,
    -- The masked diff, as in kl.resource_changes.
    changes            jsonb
);
create index change_index_created_at_idx on kl_internal.change_index (created_at);
create index change_index_hidden_idx on kl_internal.change_index (state_id) where hidden_cause is
        not null;
create index change_index_hidden_words_idx on kl_internal.change_index (state_id) where
        hidden_word_paths is not null;
create index change_index_resource_id_idx on kl_internal.change_index (resource_id);
create index change_index_state_name_idx on kl_internal.change_index (state_name);
create index change_index_version_idx on kl_internal.change_index (state_id, version_no, new_id);

-- The outputs that any refresh has seen a terraform_remote_state block give.
create table kl_internal.checkout_reads (
    state_id        uuid not null,
    config_address  text not null,
    -- null: it may give any
    outputs         text[],
    constraint checkout_reads_pkey primary key (state_id, config_address),
    constraint checkout_reads_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);

-- What the last refresh saw in the root module of a state or slice. The columns are those of
-- kl_internal.inventories. See functions/refresh/record_checkout.sql.
create table kl_internal.checkouts (
    state_id     uuid not null,
    slice        text not null,
    modules      jsonb not null,
    providers    jsonb not null,
    recorded_at  timestamptz not null default clock_timestamp(),
    constraint checkouts_pkey primary key (state_id, slice),
    constraint checkouts_state_id_fkey foreign key (state_id) references kl_internal.states(id) on
        delete cascade
);

-- The objects that a state has opened from version first_no on may lack their rows in claims. The
-- table is a queue, so that a refresh need not visit the states that nobody has written.
create table kl_internal.claim_backlog (
    state_id        uuid not null,
    batch           uuid not null default gen_random_uuid(),
    environment_id  uuid not null,
    first_no        bigint not null,
    constraint claim_backlog_pkey primary key (state_id, batch)
);
create index claim_backlog_environment_idx on kl_internal.claim_backlog (environment_id);

-- The object id owns an element of another object's shared argument, or all of it if element is
-- null. Both are digests. account: the object's, if it is known and matters.
-- Only a cache: see functions/drift/claims.sql.
create table kl_internal.claims (
    state_id  uuid not null,
    id        bigint not null,
    argument  uuid not null,
    element   uuid,
    account   text
);
create index claims_argument_idx on kl_internal.claims (argument);
create index claims_object_idx on kl_internal.claims (state_id, id);

-- The paths that plans from a commit without further edits have found unchanged at one version.
create table kl_internal.clean_plans (
    state_id    uuid not null,
    git_commit  text not null,
    version_no  bigint not null,
    unchanged   kl_internal.paths not null,
    planned_at  timestamptz not null default now(),
    constraint clean_plans_pkey primary key (state_id, git_commit, version_no),
    constraint clean_plans_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- See functions/inventory/computed_attributes.sql. With this migration, the installer also corrects
-- the stored updates.
create table kl_internal.computed_attributes (
    type    text not null,
    -- of the provider, under the Terraform registry's name
    source  text not null,
    block   jsonb not null,
    constraint computed_attributes_pkey primary key (type, source)
);

-- The lists of an instance as they were written: dependencies (configuration addresses) and
-- OpenTofu's depends_on (instance addresses). config_paths: what both name, without instance keys.
create table kl_internal.dependency_sets (
    state_id      uuid not null,
    digest        uuid not null,
    dependencies  json,
    depends_on    json,
    config_paths  text[] collate "C" not null,
    constraint dependency_sets_pkey primary key (state_id, digest)
);

-- One row: the set of functions and views that was applied last.
create table kl_internal.deployed_functions (
    only_row    boolean not null default true,
    checksum    text not null,
    -- such as {0,1,0}
    release     integer[] not null,
    applied_at  timestamptz not null default now(),
    constraint deployed_functions_pkey primary key (only_row),
    constraint deployed_functions_only_row_check check (only_row)
);

-- One finding: a changed value, an element of a collection, or a deletion. See
-- functions/drift/about_drift.sql.
-- before_id: the object with the intended value. after_id: the object as its provider last
-- returned it. kind: only changed and deleted need attention.
-- open_state: state_id until the finding is settled, so that only one index fits the lookup.
create table kl_internal.drift (
    state_id       uuid not null,
    id             bigint not null generated always as identity,
    path           text collate "C" not null,
    address        text not null,
    deposed        text,
    kind           text not null,
    before_id      bigint not null,
    after_id       bigint,
    found_no       bigint not null,
    left_no        bigint,
    settled_no     bigint,
    settled_by     text,
    settled_at     timestamptz,
    reason         text,
    actor          text,
    open_state     uuid generated always as (case when settled_at is null then state_id else
        null::uuid end) stored,
    -- Unused.
    imported_id    bigint,
    -- Unused.
    reported_id    bigint,
    -- Empty if the row is about the whole object.
    argument       text not null default '',
    -- The digest of an element's key, or null.
    element        uuid,
    -- The element should not exist, even if the object before_id has it.
    is_added       boolean not null default false,
    found_at       timestamptz,
    -- The refresh that found it. Null: an apply or a pushed document did.
    run_id         uuid,
    -- The version found_no has stored the object just as its provider returned it.
    is_stored      boolean not null default true,
    -- A state's first refresh discovered it in the stored values.
    is_inherited   boolean not null default false,
    is_announced   boolean not null default false,
    -- Why no plan could tell whether the configuration has adopted it.
    plan_problem   text,
    -- state_id while the finding is open, or accepted and not yet over.
    watched_state  uuid generated always as (case when settled_no is null then state_id else
        null::uuid end) stored,
    -- The digests of the steps from the argument to a value or a collection in it.
    field          uuid[] not null default '{}'::uuid[],
    -- What the last plan has shown. Null: there was none.
    plan_verdict   text,
    -- The client's digest of that plan's inputs. Null: the next refresh plans again.
    plan_inputs    text,
    -- The tolerated fields and the ignore rules together cover all differences.
    is_expected    boolean not null default false,
    constraint drift_pkey primary key (state_id, id),
    constraint drift_kind_check check (kind = any (array['changed', 'deleted', 'tolerated',
        'computed', 'normalized', 'ignored'])),
    constraint drift_plan_verdict_check check (plan_verdict = any (array['undone', 'adopted',
        'left'])),
    constraint drift_state_id_fkey foreign key (state_id) references kl_internal.states(id) on
        delete cascade
);
create index drift_accepted_idx on kl_internal.drift (settled_at) where settled_by = 'accepted';
create index drift_listed_idx on kl_internal.drift (state_id) where settled_at is null and (kind =
        any (array['changed', 'deleted']));
create index drift_open_idx on kl_internal.drift (open_state, path,
        array_position('{deleted,changed,tolerated,ignored,computed,normalized}'::text[], kind),
        (left_no is not null), id);
create index drift_settled_idx on kl_internal.drift (state_id, path, settled_at) where settled_at
        is not null;
create index drift_unsettled_idx on kl_internal.drift (state_id, path) where settled_at is null;
create index drift_watched_idx on kl_internal.drift (watched_state, path) where watched_state is
        not null;

-- An attribute whose changes are expected. source "user": address and attribute are patterns.
-- source "configuration": an entry of a block's ignore_changes, as the last refresh in its root
-- module read it.
create table kl_internal.drift_rules (
    state_id    uuid not null,
    source      text not null,
    address     text not null,
    attribute   text not null,
    reason      text not null,
    actor       text not null,
    created_at  timestamptz not null default now(),
    constraint drift_rules_pkey primary key (state_id, source, address, attribute),
    constraint drift_rules_source_check check (source = any (array['user', 'configuration'])),
    constraint drift_rules_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- The bytes of a version that OpenTofu has encrypted, in chunks.
create table kl_internal.encrypted_chunks (
    state_id    uuid not null,
    version_no  bigint not null,
    chunk_no    integer not null,
    bytes       bytea not null,
    constraint encrypted_chunks_pkey primary key (state_id, version_no, chunk_no),
    constraint encrypted_chunks_version_fkey foreign key (state_id, version_no) references
        kl_internal.state_versions(state_id, version_no) on delete cascade
);

-- A group of states within a Kilolock workspace. It can move to a database of its own.
-- database: the connection string of that database, without a role. Null: the states are here.
-- is_guest: the states are here, but another database has the tokens, and sends its callers.
create table kl_internal.environments (
    id             uuid not null default gen_random_uuid(),
    workspace_id   uuid not null,
    -- env_...
    public_id      text not null,
    name           text not null,
    -- states with a plain name live here
    is_default     boolean not null default false,
    database       text,
    is_guest       boolean not null default false,
    created_at     timestamptz not null default now(),
    -- The secret from which kl.review_keys derives its keys.
    review_secret  bytea not null default uuid_send(gen_random_uuid()) ||
        uuid_send(gen_random_uuid()),
    constraint environments_pkey primary key (id),
    constraint environments_public_id_key unique (public_id),
    constraint environments_workspace_id_fkey foreign key (workspace_id) references
        kl_internal.workspaces(id),
    constraint environments_workspace_id_name_key unique (workspace_id, name)
);
create unique index environments_default_idx on kl_internal.environments (is_default) where
        is_default;

-- The audit trail. state_id is the zero UUID for events that belong to no state.
create table kl_internal.events (
    state_id     uuid not null,
    id           bigint not null generated always as identity,
    kind         text not null,
    actor        text not null,
    principal    text not null,
    detail       jsonb not null,
    occurred_at  timestamptz not null default clock_timestamp(),
    constraint events_pkey primary key (state_id, id)
);
create index events_apply_lock_idx on kl_internal.events (state_id, occurred_at) where kind =
        'lock' and (detail #>> '{lock,Operation}'::text[]) = 'OperationTypeApply';
create index events_bypass_idx on kl_internal.events (state_id, (detail ->> 'version_no')) where
        kind = 'bypass_policy';
create index events_deletion_idx on kl_internal.events (state_id, id) where kind = any
        (array['delete', 'undelete']);
create index events_departure_idx on kl_internal.events (state_id, occurred_at) where kind = 'lock'
        and (detail #>> '{lock,Operation}'::text[]) = 'migration source state';
create index events_migrate_idx on kl_internal.events (state_id, id) where kind = 'migrate';
create index events_occurred_at_idx on kl_internal.events (occurred_at);
create index events_planned_idx on kl_internal.events (state_id) where kind = 'lock' and (detail
        #>> '{lock,ID}'::text[]) is distinct from 'kl-migrate-has-not-finished';
create index events_policy_idx on kl_internal.events (occurred_at) where kind = any
        (array['refuse_apply', 'override_policy']);
create index events_rare_idx on kl_internal.events (state_id, kind, occurred_at) where kind = any
        (array['backup', 'export', 'switch']);
create index events_refusal_idx on kl_internal.events (state_id, md5(detail #>>
        '{lock,ID}'::text[])) where kind = 'refuse_apply';

-- The attributes whose words show even if they are not plain: see
-- functions/masking/exempt_attribute.sql.
create table kl_internal.exempt_attributes (
    -- A resource type, or '' for outputs.
    type       text not null,
    -- A path without list indexes, such as environment.variables.RELEASE.
    attribute  text not null,
    constraint exempt_attributes_pkey primary key (type, attribute)
);

-- The objects that the plan of a running kl apply has found changed outside Terraform. The first
-- save of that run turns them into drift, and removes these rows.
-- stored_path: where the object is in the state. path: where it will be, after the plan's moves.
-- attributes_digest, attributes_length: of the JSON text of the refreshed attributes, which are not
-- sent. Null: the object is gone, or the plan is encrypted and leaves the object alone.
create table kl_internal.found_drift (
    state_id           uuid not null,
    apply_id           uuid not null,
    stored_path        text collate "C" not null,
    path               text collate "C" not null,
    is_gone            boolean not null,
    attributes_digest  uuid,
    attributes_length  integer,
    -- The digests of the refreshed attributes that differ from the stored ones, by name.
    arguments          jsonb,
    constraint found_drift_pkey primary key (state_id, apply_id, stored_path),
    constraint found_drift_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- The identifiers in the attributes of each row of resource_cache. Only a cache: see
-- functions/references. An object that is not indexed yet has a single row, with nulls.
create table kl_internal.identifier_cache (
    state_id    uuid not null,
    -- of the object
    id          bigint not null,
    identifier  text collate "C",
    attribute   text,
    role        text
);
create index identifier_cache_identifier_idx on kl_internal.identifier_cache (identifier) where
        identifier is not null;
create index identifier_cache_object_idx on kl_internal.identifier_cache (state_id, id);
create index identifier_cache_pending_idx on kl_internal.identifier_cache (state_id) where
        identifier is null;

-- What the last import found about a file, such as a lock, or the reason why it left the file out.
-- A file that was never imported has a state with version_no 0.
create table kl_internal.import_findings (
    state_id  uuid not null,
    -- the location of the file
    origin    text not null,
    cause     text not null,
    detail    text not null,
    -- the location and -prefix of the import
    source    text not null,
    -- an invalid revision, which need not be downloaded again
    revision  text,
    constraint import_findings_pkey primary key (state_id, origin, cause),
    constraint import_findings_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);

-- What kl last saw of the root module of a state or slice. slice: "" also stands for "rest".
-- modules: {ADDRESS: {"source", "version"}}, with null for a call that no run has covered.
-- providers: {SOURCE: VERSION}.
create table kl_internal.inventories (
    state_id     uuid not null,
    slice        text not null,
    repository   text,
    directory    text,
    git_commit   text,
    modules      jsonb not null,
    providers    jsonb not null,
    recorded_at  timestamptz not null default clock_timestamp(),
    constraint inventories_pkey primary key (state_id, slice),
    constraint inventories_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- The objects of a configuration that kl has read, so that upstreams.outputs applies to them.
create table kl_internal.known_objects (
    state_id  uuid not null,
    id        bigint not null,
    constraint known_objects_pkey primary key (state_id, id)
);

-- The last attempt to list one type in one account and region.
create table kl_internal.listings (
    environment_id  uuid not null,
    account         text not null,
    -- "global" for a type that has no region
    region          text not null,
    type            text not null,
    -- The client's ID of the command that made the attempt.
    run_id          uuid not null,
    attempted_at    timestamptz not null,
    -- When the last successful attempt began. Null: there was none.
    listed_at       timestamptz,
    -- Null: the last attempt succeeded.
    problem         text,
    constraint listings_pkey primary key (environment_id, account, region, type),
    constraint listings_environment_id_fkey foreign key (environment_id) references
        kl_internal.environments(id) on delete cascade,
    constraint listings_problem_check check (problem = any (array['unfinished', 'failed', 'cut',
        'incomplete']))
);

-- The account and region that the objects of a provider configuration agree on. Only a cache.
create table kl_internal.location_cache (
    state_id  uuid not null,
    provider  text not null,
    account   text,
    region    text,
    constraint location_cache_pkey primary key (state_id, provider)
);

-- By how much a version changed the number of objects that visibly name an account or a region.
-- Only a cache, which is filled and invalidated with change_index.
create table kl_internal.location_counts (
    state_id    uuid not null,
    version_no  bigint not null,
    difference  bigint not null,
    provider    text,
    -- account or region
    kind        text not null,
    value       text not null
);
create index location_counts_version_idx on kl_internal.location_counts (state_id, version_no);

-- The files of sql/migrations that have run in this database.
create table kl_internal.migrations (
    name        text not null,
    -- SHA-256 of the file
    checksum    text not null,
    applied_at  timestamptz not null default now(),
    constraint migrations_pkey primary key (name)
);

-- Both ends of each state mv of an instance. It outlives the pruning of that version. A move
-- between states has a row in each. See functions/repairs/recorded_moves.sql.
create table kl_internal.moves (
    state_id      uuid not null,
    version_no    bigint not null,
    id            bigint not null generated always as identity,
    from_address  text not null,
    to_address    text not null,
    -- The name of the other state at the time. Null for a move within this state.
    other_state   text,
    -- The object came from the other state.
    has_arrived   boolean not null default false,
    -- An upgrade derived the move from the history, so it stops no apply.
    is_inherited  boolean not null default false,
    constraint moves_pkey primary key (state_id, version_no, id),
    constraint moves_state_id_fkey foreign key (state_id) references kl_internal.states(id) on
        delete cascade
);
create index moves_from_idx on kl_internal.moves (state_id, hashtext(from_address));

-- The rows of kl.name_references. Only a cache.
create table kl_internal.name_link_cache (
    state_id      uuid not null,
    address       text not null,
    attribute     text not null,
    used_address  text not null,
    used_type     text not null,
    identifier    text not null
);
create index name_link_cache_state_idx on kl_internal.name_link_cache (state_id);

-- The tolerated fields that a webhook has named. See functions/drift/drift_news.sql.
create table kl_internal.named_fields (
    state_id  uuid not null,
    digest    uuid not null,
    constraint named_fields_pkey primary key (state_id, digest),
    constraint named_fields_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- One object, alive from the version that opened it until the one that closed it. Its content never
-- changes.
-- path: the address in a form where all that is below an address is one range
-- (kl_internal.address_path).
-- provider: the provider address of this instance alone (OpenTofu); null: that of the block.
-- body: the instance as Terraform wrote it, less white space and the members that have columns.
create table kl_internal.objects (
    state_id      uuid not null,
    id            bigint not null generated always as identity,
    opened_no     bigint not null,
    closed_no     bigint,
    digest        uuid not null,
    block         uuid not null,
    dependencies  uuid,
    path          text collate "C" not null,
    address       text not null,
    -- as JSON
    index_key     text,
    deposed       text,
    provider      text,
    body          json not null,
    -- unmarked: the attributes come from Terraform before 1.8, which did not record what the
    -- provider's schema calls sensitive, whichever release wrote the version that opened the
    -- object.
    unmarked      boolean not null default false,
    -- abbreviated: kl_internal.projected of a body that is too large to parse for every query, else
    -- null. Not masked. The installer fills it for existing rows (kl_internal.abbreviate_stored).
    abbreviated   jsonb,
    -- Only Terraform before 0.15 has saved the object. See functions/masking/untraced_secrets.sql.
    untraced      boolean not null default false,
    -- The permanent slice that had the object when it was closed. Null: it is open, the state had
    -- no slices, or the slice was not recorded. See functions/slices/membership.sql.
    former_slice  text,
    constraint objects_pkey primary key (state_id, id)
);
create index objects_block_idx on kl_internal.objects (state_id, block, (closed_no is null));
create index objects_closed_idx on kl_internal.objects (state_id, path) where closed_no is not
        null;
create index objects_closed_no_idx on kl_internal.objects (state_id, closed_no) where closed_no is
        not null;
create index objects_dependencies_idx on kl_internal.objects (state_id, dependencies) where
        closed_no is null and dependencies is not null;
create unique index objects_open_idx on kl_internal.objects (state_id, path) where closed_no is
        null;
create index objects_opened_no_idx on kl_internal.objects (state_id, opened_no);
create index objects_provider_idx on kl_internal.objects (state_id, block) where closed_no is null
        and provider is not null;
create index objects_untraced_body_idx on kl_internal.objects (hashtext(body::text)) where
        untraced;
create index objects_untraced_idx on kl_internal.objects (state_id, closed_no) where untraced;

-- The strings of 8 or more characters in the sensitive outputs of a state, in all stored versions.
-- is_secret: false for a leaf of an object or a list, until a resource marks it too.
-- There is no foreign key, because checking it would wait for the state's writer.
create table kl_internal.output_secrets (
    state_id   uuid not null,
    digest     uuid not null,
    is_secret  boolean not null,
    value      text not null,
    -- output: its name, or '' where an earlier release did not record it. From now on, digest
    -- covers the name and the value.
    output     text not null default '',
    constraint output_secrets_pkey primary key (state_id, digest)
);

-- An object that has moved between two states, until an apply shows that its block has followed.
-- Each of the two states has a row. has_arrived: this state is the destination.
-- other_state: the name of the other state at the time. version_no: the version that moved it.
create table kl_internal.pending_moves (
    state_id       uuid not null,
    path           text collate "C" not null,
    address        text not null,
    has_arrived    boolean not null,
    other_state    text not null,
    other_address  text not null,
    version_no     bigint not null,
    constraint pending_moves_pkey primary key (state_id, path),
    constraint pending_moves_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- An instance of a keyed block that a plan has refreshed, and left unchanged. See
-- functions/plans/unread_objects.sql.
create table kl_internal.plan_readings (
    state_id     uuid not null,
    path_digest  uuid not null,
    -- The version that wrote the object which the plan has read.
    version_no   bigint not null,
    -- The client's hash of the block's own text, keyed like a receipt.
    block_text   bytea not null,
    constraint plan_readings_pkey primary key (state_id, path_digest),
    constraint plan_readings_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- The SQL policies of each environment. Like tokens, they stay in the main database when their
-- environment moves to another one.
create table kl_internal.policies (
    environment_id  uuid not null,
    name            text not null,
    -- one SELECT that returns state_name, address and message
    statement       text not null,
    is_advisory     boolean not null,
    added_by        text not null,
    added_at        timestamptz not null default now(),
    -- See functions/locks/enforced_policies.sql.
    is_enforced     boolean not null default false,
    constraint policies_pkey primary key (environment_id, name),
    constraint policies_environment_id_fkey foreign key (environment_id) references
        kl_internal.environments(id) on delete cascade,
    constraint policies_level_check check (not (is_enforced and is_advisory))
);

-- What an object's content follows. It is no cache, because it outlives kl prune. See
-- functions/inventory/predecessors.sql, with which the installer fills it for stored versions.
create table kl_internal.predecessors (
    state_id          uuid not null,
    -- of the object
    id                bigint not null,
    -- null if the object came from another state
    previous_id       bigint,
    -- null: the time of the object's own version
    first_seen_at     timestamptz,
    -- likewise
    changed_at        timestamptz,
    relation          text not null,
    -- only for a move
    previous_address  text,
    is_found          boolean not null default false,
    constraint predecessors_pkey primary key (state_id, id)
);
create index predecessors_previous_idx on kl_internal.predecessors (previous_id);

-- The stored configuration of a provider, with which a refresh reads the objects of a state.
-- provider: the full address in the state, including alias and module.
-- config: the arguments. {"env": NAME} stands for an environment variable of the refresh.
create table kl_internal.provider_configs (
    state_id    uuid not null,
    provider    text not null,
    config      jsonb not null,
    actor       text not null,
    updated_at  timestamptz not null default now(),
    constraint provider_configs_pkey primary key (state_id, provider),
    constraint provider_configs_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);

-- The account and region that a provider configuration had when it last ran for a listing. They
-- place the objects that name none themselves, such as buckets.
create table kl_internal.provider_places (
    state_id  uuid not null,
    provider  text not null,
    account   text not null,
    region    text not null,
    constraint provider_places_pkey primary key (state_id, provider),
    constraint provider_places_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);

-- A provider's configuration schema, and one row for each resource type.
-- hash: the plugin's checksum, because a provider's developer builds one version many times.
create table kl_internal.provider_schemas (
    source      text not null,
    hash        text not null,
    provider    jsonb not null,
    fetched_at  timestamptz not null default now(),
    version     text,
    constraint provider_schemas_pkey primary key (source, hash)
);

-- Each state's random key for hashing the inputs of receipts, which can be weak passwords.
create table kl_internal.receipt_keys (
    state_id  uuid not null,
    key       bytea not null default uuid_send(gen_random_uuid()) || uuid_send(gen_random_uuid()),
    constraint receipt_keys_pkey primary key (state_id)
);

-- Terraform planned a block with some inputs and found nothing to do.
-- reads: "ADDRESS ATTRIBUTE" for what it reads in the state; without an attribute, its own objects.
-- own_digest, read_digest: of those two groups when it was planned.
-- No foreign key: checking it would make the state's writers wait for a large batch.
create table kl_internal.receipts (
    state_id      uuid not null,
    inputs        bytea not null,
    address       text collate "C" not null,
    reads         text[] collate "C" not null,
    own_digest    bigint not null,
    read_digest   bigint not null,
    expires_at    timestamptz not null,
    -- The version of the state at which a plan refreshed the block and found no change.
    refreshed_no  bigint,
    -- That refresh found other values than the stored ones, so the receipt says nothing about a
    -- plan without a refresh.
    has_drift     boolean not null default false,
    constraint receipts_pkey primary key (state_id, inputs)
);

-- One refresh of a state or slice, finished or not.
-- renewed_at: the client's last heartbeat. folder: the directory in which the providers ran.
-- providers: each source, such as HOST/NAMESPACE/TYPE, with its version.
create table kl_internal.refresh_runs (
    state_id              uuid not null,
    id                    uuid not null default gen_random_uuid(),
    from_no               bigint not null,
    to_no                 bigint,
    status                text not null default 'running',
    actor                 text not null,
    principal             text not null,
    folder                text,
    providers             jsonb,
    resources_checked     integer,
    resources_changed     integer,
    resources_failed      integer,
    resources_superseded  integer,
    error_summary         text,
    started_at            timestamptz not null default clock_timestamp(),
    renewed_at            timestamptz not null default clock_timestamp(),
    finished_at           timestamptz,
    slice                 text not null default '',
    -- The paths whose objects a refresh has stored or confirmed. Null if it wrote no version.
    confirmed             kl_internal.paths,
    -- dry_run: the run says nothing about its state's coverage. is_announced: the run failed, and a
    -- webhook was told. A run is superseded if the source of its mirrored state was ahead of it.
    dry_run               boolean not null default false,
    is_announced          boolean not null default false,
    -- Whether the refresh knew the configuration. Null: it has judged no object.
    had_configuration     boolean,
    constraint refresh_runs_pkey primary key (state_id, id),
    constraint refresh_runs_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade,
    constraint refresh_runs_status_check check (status = any (array['running', 'succeeded',
        'failed', 'cancelled', 'superseded']))
);
create index refresh_runs_configured_idx on kl_internal.refresh_runs (state_id, slice) where
        had_configuration;
create index refresh_runs_failed_idx on kl_internal.refresh_runs (state_id, slice, finished_at)
        where (status = any (array['failed', 'cancelled', 'superseded'])) and not dry_run;
create index refresh_runs_id_idx on kl_internal.refresh_runs (id);
create index refresh_runs_running_idx on kl_internal.refresh_runs (state_id, renewed_at) where
        status = 'running';
create index refresh_runs_started_idx on kl_internal.refresh_runs (started_at);
create index refresh_runs_stored_idx on kl_internal.refresh_runs (state_id, slice, finished_at)
        where to_no is not null;
create index refresh_runs_to_no_idx on kl_internal.refresh_runs (state_id, to_no) where to_no is
        not null;

-- The matches that an administrator has rejected (kl.remove_marks).
-- digest: of the configuration path, the mark and the value, so another value is marked again.
create table kl_internal.removed_marks (
    state_id  uuid not null,
    digest    uuid not null,
    constraint removed_marks_pkey primary key (state_id, digest)
);

-- Two configuration addresses that one object has had. They share their sensitive marks. Each pair
-- is stored in both directions. There is no foreign key: the other state may leave this database.
create table kl_internal.renames (
    state_id        uuid not null,
    config_path     text collate "C" not null,
    other_state_id  uuid not null,
    other_path      text collate "C" not null,
    -- of other_path: two long paths exceed the size of an index row
    other_digest    uuid not null,
    constraint renames_pkey primary key (state_id, config_path, other_state_id, other_digest)
);

-- What somebody holds, or waits for. One row is one Terraform lock, of a state or of a slice, or
-- all that one run of the protocol has reserved. A plain Terraform lock holds everything.
-- holder: the ID of the lock or of the run. slice: only Terraform's locks have one.
-- info: the LockInfo that others see.
-- waits: the request was refused and counts as waiting until it expires.
-- expires_at: null for Terraform's locks, which last until somebody frees them.
create table kl_internal.reservations (
    state_id         uuid not null,
    holder           text not null,
    slice            text,
    info             json not null,
    principal        text not null,
    writes           kl_internal.paths not null,
    reads            kl_internal.paths not null,
    waits            boolean not null default false,
    created_at       timestamptz not null default clock_timestamp(),
    expires_at       timestamptz,
    -- The turns that the holder has, or waits for. They conflict only with other turns.
    turns            kl_internal.paths not null default '{}'::kl_internal.paths,
    -- The request is queued, and only turns have blocked it.
    waits_for_turn   boolean not null default false,
    -- Digests of the callers whose request for a lock was rejected with this lock's description.
    refused_callers  uuid[] not null default '{}'::uuid[],
    -- The name in the caller's identity, under which the history shows its writes. Null without
    -- one.
    person           text,
    constraint reservations_pkey primary key (state_id, holder),
    constraint reservations_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- The current resource objects, parsed and masked. Only a cache: see functions/cache.
create table kl_internal.resource_cache (
    state_id               uuid not null,
    -- of the object
    id                     bigint not null,
    opened_no              bigint not null,
    address                text not null,
    module                 text,
    mode                   text not null,
    type                   text not null,
    name                   text not null,
    index_key              jsonb,
    deposed                text,
    provider               text,
    dependencies           uuid,
    config_path            text collate "C" not null,
    path                   text collate "C" not null,
    tainted                boolean,
    create_before_destroy  boolean,
    schema_version         numeric,
    sensitive_attributes   jsonb,
    resource_id            text,
    arn                    text,
    reads_state            text,
    attributes             jsonb,
    -- For a terraform_remote_state of another backend: the digest of the location that it reads.
    -- The cache holds nothing unmasked, and a location may be marked as sensitive.
    reads_location         uuid,
    -- Why the object has masked strings that are not known to be secrets: see kl_internal.contents.
    hidden_cause           text,
    account                text,
    region                 text,
    tags                   jsonb,
    tags_status            text,
    -- See functions/inventory/properties_of.sql.
    properties             jsonb,
    -- See kl_internal.contents. The installer invalidates the cached rows.
    hidden_attributes      jsonb,
    -- Equal for objects with the same attribute names and masks: see
    -- functions/cache/object_groups.sql. The installer invalidates the cached rows.
    outline                uuid,
    -- The attributes in which words are hidden because they are not plain. Null if there are none.
    hidden_words           text[],
    -- The digests of the identifiers in those words: see references/resource_identifiers.sql.
    hidden_identifiers     jsonb,
    -- The length of the attributes as text, before any word is hidden.
    bytes                  integer,
    constraint resource_cache_pkey primary key (state_id, id)
);
create index resource_cache_arn_idx on kl_internal.resource_cache (arn) where arn is not null;
create index resource_cache_hidden_cause_idx on kl_internal.resource_cache (state_id) where
        hidden_cause is not null;
create index resource_cache_reads_location_idx on kl_internal.resource_cache (reads_location) where
        reads_location is not null;
create index resource_cache_reads_state_idx on kl_internal.resource_cache (reads_state) where
        reads_state is not null;
create index resource_cache_resource_id_idx on kl_internal.resource_cache (resource_id);
create index resource_cache_type_idx on kl_internal.resource_cache (type, outline, state_id);

-- The schema of one resource type, for each row of provider_schemas.
create table kl_internal.resource_schemas (
    source  text not null,
    hash    text not null,
    type    text not null,
    schema  jsonb not null,
    -- what it calls sensitive (kl_internal.schema_marks)
    marks   jsonb not null,
    constraint resource_schemas_pkey primary key (source, hash, type),
    constraint resource_schemas_provider_fkey foreign key (source, hash) references
        kl_internal.provider_schemas(source, hash) on delete cascade
);
create index resource_schemas_type_idx on kl_internal.resource_schemas (type);

-- Where kl plan -recursive last found the root module of a state or slice, so that it can name a
-- state whose root module was deleted. repository: an ID that root modules found together share.
create table kl_internal.root_modules (
    state_id    uuid not null,
    slice       text not null,
    repository  uuid not null,
    directory   text not null,
    constraint root_modules_pkey primary key (state_id, slice),
    constraint root_modules_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);
create index root_modules_repository_idx on kl_internal.root_modules (repository);

-- An OpenID Connect rule: which ID tokens are exchanged for a Kilolock token, and its grants.
-- claims: an object of strings. keys: a JSON Web Key Set; null: fetch the issuer's.
-- scopes: null in a rule for CI jobs. In a rule for users, audience is the client ID.
create table kl_internal.rules (
    name           text not null,
    issuer         text not null,
    audience       text not null,
    claims         jsonb not null,
    keys           jsonb,
    scopes         text,
    client_secret  text,
    lifetime       interval not null,
    created_at     timestamptz not null default now(),
    created_by     text not null,
    grants         jsonb not null,
    constraint rules_pkey primary key (name)
);

-- An object that the plan of a kl apply changes. It outlives the pruning of that object.
create table kl_internal.run_objects (
    state_id     uuid not null,
    -- A digest, so that no instance key remains after pruning.
    path_digest  uuid not null,
    run_id       uuid not null,
    -- The plan creates an object at this path, perhaps to replace one.
    is_created   boolean not null default false,
    -- The digest of the path from which the plan moves an object to this one.
    moved_from   uuid,
    -- If the plan changes nothing of the object but the values of some default tags, those tags,
    -- such as {tags.deployed_by}. See functions/plans/last_changes.sql.
    retagged     text[],
    constraint run_objects_pkey primary key (state_id, path_digest, run_id),
    constraint run_objects_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- Every sensitive_attributes list that a configuration address ever had. A value that is marked
-- later is masked in older versions too.
create table kl_internal.sensitive_marks (
    state_id     uuid not null,
    config_path  text collate "C" not null,
    digest       uuid not null,
    marks        jsonb not null,
    -- upstream, output: the output whose secret was found, with its state as the reader names it.
    -- Both are null for a mark of Terraform, and '' where an earlier release did not record them.
    upstream     text,
    output       text,
    constraint sensitive_marks_pkey primary key (state_id, config_path, digest)
);
create index sensitive_marks_derived_idx on kl_internal.sensitive_marks (state_id) where upstream
        is not null;
create index sensitive_marks_type_idx on kl_internal.sensitive_marks (state_id,
        split_part(config_path, '', '-2'::integer));

-- A part of a state that Terraform sees as a state of its own. The addresses are those of the
-- configuration, without instance keys. The whole state needs no row: it is the slice ''.
-- writes: what may change. reads: nobody changes it while the slice is locked. seen: only outputs
-- need it. made: addresses outside of writes where something was created through the slice.
-- permanent: the slice has a configuration of its own; others belong to one run of kl.
-- lineage, serial: what Terraform sent with the last write through the slice, which made version
-- serial_no. skipped: outputs that this write left out, because they were computed from something
-- that had changed.
create table kl_internal.slices (
    state_id           uuid not null,
    name               text not null,
    permanent          boolean not null,
    writes             text[] not null,
    reads              text[] not null,
    seen               text[] not null,
    made               text[] not null default '{}'::text[],
    lineage            text not null default gen_random_uuid(),
    serial             numeric(20,0) not null default 1,
    serial_no          bigint not null,
    skipped            text[] not null default '{}'::text[],
    actor              text not null,
    created_at         timestamptz not null default now(),
    -- The credential that may still call kl.narrow_slice for the slice of a plan.
    narrower           text,
    -- base_no: the version at which the slice of a plan was created. Null: use serial_no.
    -- superseded: the outputs that its last write left as another client had written them since.
    base_no            bigint,
    superseded         text[] not null default '{}'::text[],
    -- destroys: the blocks that the plan over this slice replaces or destroys. Null: none.
    destroys           text[],
    -- The outputs that a permanent slice has written although another slice owns their names, and
    -- their bodies in the same order. Only this slice reads them.
    clashing           text[] not null default '{}'::text[],
    clashing_bodies    json[] not null default '{}'::json[],
    -- The instances that the slice of a plan lacks, although it has their blocks.
    hidden             text[] not null default '{}'::text[],
    -- The other keys of the blocks that the plan over this slice reads only by key.
    unread_keys        kl_internal.paths,
    -- What its written instances read directly: {INSTANCE: {DEPENDENCY: [ADDRESS]}}.
    key_reads          jsonb,
    -- The objects that the plan replaces or destroys. Null: all that it writes in those blocks.
    destroyed_objects  text[],
    -- The instances and blocks that already read a replaced key in the configuration of the plan.
    known_readers      text[],
    -- The version at which the plan has seen their dependents. Null: base_no.
    dependents_no      bigint,
    -- The turns that an apply of the slice's plan needs. Null: the client has not said.
    turns              kl_internal.paths,
    -- The blocks that refer to one that the plan updates: {BLOCK: [UPDATED BLOCK]}. See
    -- functions/plans/changed_children.sql.
    referrers          jsonb,
    -- For a temporary slice, the permanent slice in the address of the root module that has made
    -- the plan. It is '' for the whole state. See functions/slices/whole_address.sql.
    root_slice         text not null default '',
    -- The turns that each resource type of a plan has caused, as {TYPE: paths}. A wait names the
    -- types whose turns conflict. See functions/locks/turns.sql.
    turns_by_type      jsonb,
    constraint slices_pkey primary key (state_id, name),
    constraint slices_state_id_fkey foreign key (state_id) references kl_internal.states(id) on
        delete cascade
);

-- The last time that kl migrate from compared an imported state with its source.
create table kl_internal.source_comparisons (
    state_id              uuid not null,
    -- the source's current revision; null if the state has left the source
    revision              text,
    compared_at           timestamptz not null default now(),
    -- The location and -prefix of the kl mirror that made the comparison. Null for kl migrate from.
    mirror                text,
    -- lock_tables, has_endpoint: the import's -dynamodb-table, and whether it had -endpoint. A
    -- refresh needs them to check the source. is_failure_announced: the mirror fails, and a webhook
    -- was told.
    lock_tables           text[] not null default '{}'::text[],
    has_endpoint          boolean not null default false,
    is_failure_announced  boolean not null default false,
    constraint source_comparisons_pkey primary key (state_id),
    constraint source_comparisons_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);

-- The staging table for the blocks of staged_objects.
create unlogged table kl_internal.staged_blocks (
    xact            xid8 not null default pg_current_xact_id(),
    digest          uuid not null,
    mode            text not null,
    type            text not null,
    name            text not null,
    module          text,
    provider        text,
    extra           json,
    config_address  text not null
);
create index staged_blocks_xact_idx on kl_internal.staged_blocks (xact);

-- The staging table for encrypted_chunks.
create unlogged table kl_internal.staged_chunks (
    xact      xid8 not null default pg_current_xact_id(),
    chunk_no  integer not null,
    bytes     bytea not null
);
create index staged_chunks_xact_idx on kl_internal.staged_chunks (xact);

-- The distinct dependency lists of the staged objects and, with a configuration address, the
-- distinct sensitive marks.
create unlogged table kl_internal.staged_lists (
    xact            xid8 not null default pg_current_xact_id(),
    digest          uuid not null,
    config_address  text,
    list            json,
    depends_on      json
);
create index staged_lists_xact_idx on kl_internal.staged_lists (xact);

-- The stage: what the current transaction is about to open. The same transaction deletes the rows,
-- so nobody else ever sees one, and nothing is left to sweep.
create unlogged table kl_internal.staged_objects (
    xact          xid8 not null default pg_current_xact_id(),
    digest        uuid not null,
    block         uuid not null,
    dependencies  uuid,
    address       text not null,
    index_key     text,
    deposed       text,
    provider      text,
    body          json not null,
    unmarked      boolean not null default false
);
create index staged_objects_xact_idx on kl_internal.staged_objects (xact);

-- The locations by which a backend configuration can name an imported state (backend_states.sql).
create table kl_internal.state_locations (
    state_id  uuid not null,
    location  text not null,
    constraint state_locations_pkey primary key (state_id, location),
    constraint state_locations_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);
create index state_locations_location_idx on kl_internal.state_locations (location);

-- What the configuration of a state reads from other states (kl.record_state_reads).
-- slice: that of the root module; '' for the whole state and for "rest". outputs: null for all.
-- stored: the state had this data source at version_no, so the read ends when that is removed.
-- ended: the configuration no longer has the read. This also hides a data source that the state has
-- kept since version_no or earlier.
create table kl_internal.state_reads (
    state_id        uuid not null,
    address         text not null,
    reads_state     text not null,
    slice           text not null,
    config_address  text not null,
    outputs         text[],
    stored          boolean not null,
    ended           boolean not null,
    version_no      bigint not null,
    read_since      timestamptz not null default now(),
    constraint state_reads_pkey primary key (state_id, address, reads_state, slice),
    constraint state_reads_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);
create index state_reads_reads_state_idx on kl_internal.state_reads (reads_state);

-- The provider schemas that a limited token has supplied. Schemas decide what is masked and what
-- counts as drift, so these apply only to the state that it refreshed.
-- type: '' for the provider's own schema.
create table kl_internal.state_schemas (
    state_id    uuid not null,
    type        text not null,
    source      text not null,
    hash        text not null,
    version     text,
    schema      jsonb not null,
    marks       jsonb not null,
    fetched_at  timestamptz not null default now(),
    constraint state_schemas_pkey primary key (state_id, type, source, hash),
    constraint state_schemas_state_id_fkey foreign key (state_id) references kl_internal.states(id)
        on delete cascade
);

-- One write. version_no orders everything; serial is Terraform's, and may repeat or fall.
-- run_id: what the versions of one change have in common: the ID of Terraform's lock, or of a run.
-- rest: the members of the document that have no column and are no object, such as check_results.
-- It is kept only when it changes; rest_no is the version that has it.
-- digest: the xor of the digests of all open objects.
-- encrypted: OpenTofu encrypted the document. Its bytes are in encrypted_chunks.
-- pruned: only this row is left, and none of its objects that no other version has.
-- request: the digest of the delta that made the version, so that a retry gets the same answer.
create table kl_internal.state_versions (
    state_id             uuid not null,
    version_no           bigint not null,
    id                   uuid not null default gen_random_uuid(),
    serial               numeric(20,0) not null,
    lineage              text not null,
    terraform_version    text,
    source               text not null,
    operation            text,
    run_id               text,
    actor                text not null,
    principal            text not null,
    rest                 json,
    rest_no              bigint not null,
    -- resource objects
    object_count         bigint not null,
    output_count         bigint not null,
    digest               bigint not null,
    encrypted            boolean not null default false,
    pruned               boolean not null default false,
    request              uuid,
    created_at           timestamptz not null default clock_timestamp(),
    identity             jsonb,
    -- A refresh wrote this version while Terraform still used the state's source. The next import
    -- replaces its objects, so it is evidence of drift, but no part of the state's history.
    is_mirror_refresh    boolean not null default false,
    -- imported: the version was copied from another backend, which recorded its date but not its
    -- author. The importer stays in the event.
    imported             boolean not null default false,
    -- When a mirror's refresh really ran, if an import has since moved its created_at back.
    refreshed_at         timestamptz,
    -- See functions/inventory/unknown_ages.sql, with which the installer fills both columns.
    follows_unknown      boolean not null default false,
    -- Most versions of an old state are refreshes that found nothing. This flag is set on the other
    -- refreshes, so that an index can leave the former out: see
    -- functions/core/changing_versions.sql. Flagging the exceptions keeps the update below small,
    -- and Terraform waits for it.
    is_changing_refresh  boolean not null default false,
    -- A refresh of a single slice wrote this version.
    is_slice_refresh     boolean not null default false,
    constraint state_versions_pkey primary key (state_id, version_no),
    constraint state_versions_source_check check (source = any (array['http_backend', 'import',
        'apply', 'refresh', 'remove', 'move', 'rollback', 'edit'])) not valid,
    constraint state_versions_state_id_fkey foreign key (state_id) references
        kl_internal.states(id) on delete cascade
);
create index state_versions_activity_author_idx on kl_internal.state_versions ("left"( case
        when imported then actor     when identity ? 'username' then identity ->> 'username'
        when starts_with(actor, 'token:') then coalesce(identity ->> 'token_name', actor)     else
        actor end, 200), created_at, state_id, version_no) where source <> 'refresh' or
        is_changing_refresh;
create index state_versions_activity_idx on kl_internal.state_versions (created_at, state_id,
        version_no) where source <> 'refresh' or is_changing_refresh;
create index state_versions_activity_state_author_idx on kl_internal.state_versions (state_id,
        "left"( case     when imported then actor     when identity ? 'username' then identity ->>
        'username'     when starts_with(actor, 'token:') then coalesce(identity ->> 'token_name',
        actor)     else actor end, 200), created_at, version_no) where source <> 'refresh' or
        is_changing_refresh;
create index state_versions_activity_state_idx on kl_internal.state_versions (state_id, created_at,
        version_no) where source <> 'refresh' or is_changing_refresh;
create index state_versions_applied_idx on kl_internal.state_versions (state_id, version_no) where
        source = 'apply' or imported;
create index state_versions_changing_idx on kl_internal.state_versions (state_id, version_no) where
        source <> 'refresh' or is_changing_refresh;
create index state_versions_created_idx on kl_internal.state_versions (created_at);
create index state_versions_encrypted_idx on kl_internal.state_versions (state_id, version_no)
        where encrypted;
create index state_versions_first_idx on kl_internal.state_versions (created_at) where version_no =
        1;
create index state_versions_id_idx on kl_internal.state_versions (id);
create index state_versions_imported_idx on kl_internal.state_versions (digest) where imported;
create index state_versions_midway_idx on kl_internal.state_versions (created_at) where version_no
        = 1 and source <> 'apply' and not encrypted and (serial > 1::numeric or
        (coalesce(operation, '') ^@ any ('{"migration ",state-push}'::text[])));
create index state_versions_refreshed_idx on kl_internal.state_versions (state_id, version_no)
        where source = 'refresh' and not is_slice_refresh;
create index state_versions_run_id_idx on kl_internal.state_versions (state_id, run_id, request);
create index state_versions_serial_idx on kl_internal.state_versions (state_id, serial);
create index state_versions_unreadable_idx on kl_internal.state_versions (state_id, version_no)
        where pruned or encrypted;
create index state_versions_written_idx on kl_internal.state_versions (state_id, version_no) where
        source <> 'refresh';

-- One state. Its row lock orders its writers, and deleting the state only sets deleted_at.
-- version_no: the current version. 0: nothing has been written yet.
create table kl_internal.states (
    id               uuid not null default gen_random_uuid(),
    environment_id   uuid not null,
    name             text not null,
    version_no       bigint not null default 0,
    created_at       timestamptz not null default now(),
    deleted_at       timestamptz,
    -- The location that kl migrate imported a state from. Its readers may still name that location.
    origin           text,
    -- The last version that was stored although the update of its drift failed. Null: there is
    -- none, or the whole state was refreshed since.
    drift_failed_no  bigint,
    -- The versions whose flag "pruned" is set, so that queries need not read them all.
    pruned_versions  int8multirange not null default '{}'::int8multirange,
    constraint states_pkey primary key (id),
    constraint states_environment_id_fkey foreign key (environment_id) references
        kl_internal.environments(id)
);
create index states_any_environment_idx on kl_internal.states (name);
create index states_deleted_idx on kl_internal.states (deleted_at) where deleted_at is not null;
create index states_deleted_import_idx on kl_internal.states (id) where deleted_at is not null and
        origin is not null;
create unique index states_name_idx on kl_internal.states (environment_id, name) where deleted_at
        is null;
create index states_origin_idx on kl_internal.states using hash (origin);
create index states_prefix_idx on kl_internal.states (environment_id, name collate "C");
create index states_pruned_idx on kl_internal.states (id) where pruned_versions <>
        '{}'::int8multirange;

-- The states whose rows in location_cache and name_link_cache are outdated, besides those in
-- cache_backlog: see functions/cache/summarize_state.sql.
create table kl_internal.summary_backlog (
    state_id  uuid not null,
    constraint summary_backlog_pkey primary key (state_id)
);

-- An access token. Only its hash is stored.
create table kl_internal.tokens (
    id            uuid not null default gen_random_uuid(),
    name          text not null,
    hash          bytea not null,
    hint          text not null,
    created_at    timestamptz not null default now(),
    created_by    text not null,
    expires_at    timestamptz,
    last_used_at  timestamptz,
    revoked_at    timestamptz,
    identity      jsonb,
    -- grants: [{"permissions", "environment_id", "state_prefix", "slice"}]. A null limit is no
    -- limit.
    grants        jsonb not null,
    constraint tokens_pkey primary key (id),
    constraint tokens_hash_key unique (hash)
);
create index tokens_expires_at_idx on kl_internal.tokens (expires_at) where identity is not null;

-- The attributes of resource types and data sources, from the catalog and from kl provider import.
-- They serve only masking (functions/schemas). Rows are never changed or removed, so an attribute
-- that one schema has called sensitive stays masked.
create table kl_internal.type_shapes (
    type         text not null,
    mode         text not null,
    -- of the provider, under the Terraform registry's name
    source       text not null,
    -- of shapes
    digest       uuid not null,
    is_imported  boolean not null,
    -- the sensitive paths of all shapes
    marks        jsonb not null,
    -- an array
    shapes       jsonb not null,
    constraint type_shapes_pkey primary key (type, mode, source, digest)
);
create index type_shapes_names_idx on kl_internal.type_shapes using gin
        (jsonb_path_query_array(shapes, '$[*].keyvalue()."key"'::jsonpath)) with (fastupdate=off);

-- The columns of those views that show attributes. Rows are only added.
create table kl_internal.typed_columns (
    type      text not null,
    name      text not null,
    -- orders the columns
    no        integer not null,
    sql_type  text not null,
    -- the releases disagreed on the type when it was added
    is_mixed  boolean not null,
    -- identify the attribute: {metadata_options,http_tokens}
    keys      text[] not null,
    -- the same with indexes: ["metadata_options", 0, "http_tokens"]
    steps     jsonb not null,
    constraint typed_columns_pkey primary key (type, name),
    constraint typed_columns_view_fkey foreign key (type) references kl_internal.typed_views(type)
);

-- The views that kld views has created. A backup lacks schema types, so a restore needs this table.
create table kl_internal.typed_views (
    type            text not null,
    -- differs from the type only if that is too long
    name            text not null,
    -- the type and its synonyms
    included_types  text[] not null,
    constraint typed_views_pkey primary key (type),
    constraint typed_views_name_key unique (name)
);

-- A user's rule that sets unmanaged objects aside. In each pattern, * stands for any characters.
create table kl_internal.unmanaged_rules (
    environment_id  uuid not null,
    type            text not null,
    name            text not null,
    -- KEY or KEY=VALUE. Empty: the rule needs no tag.
    tag             text not null,
    reason          text not null,
    actor           text not null,
    created_at      timestamptz not null default now(),
    constraint unmanaged_rules_pkey primary key (environment_id, type, name, tag),
    constraint unmanaged_rules_environment_id_fkey foreign key (environment_id) references
        kl_internal.environments(id) on delete cascade
);

-- The versions with which the unmatched objects of an environment were last compared. The row's
-- lock orders the writers of its listings.
create table kl_internal.unmatched_comparisons (
    environment_id  uuid not null,
    compared_at     timestamptz not null default now(),
    -- The version number of each state, by its ID.
    versions        jsonb not null default '{}'::jsonb,
    constraint unmatched_comparisons_pkey primary key (environment_id),
    constraint unmatched_comparisons_environment_id_fkey foreign key (environment_id) references
        kl_internal.environments(id) on delete cascade
);

-- An object that a provider has listed, and that no state had then. See
-- functions/unmanaged/unmanaged.sql.
create table kl_internal.unmatched_objects (
    environment_id  uuid not null,
    account         text not null,
    region          text not null,
    type            text not null,
    resource_id     text not null,
    name            text not null,
    -- Masked. Null: they are not known.
    tags            jsonb,
    first_seen_at   timestamptz not null,
    last_seen_at    timestamptz not null,
    -- No list of its type had succeeded in its account and region before.
    is_inherited    boolean not null,
    is_announced    boolean not null default false,
    constraint unmatched_objects_pkey primary key (environment_id, account, region, type,
        resource_id),
    constraint unmatched_objects_listing_fkey foreign key (environment_id, account, region, type)
        references kl_internal.listings(environment_id, account, region, type) on delete cascade
);

-- Every state name that a state has ever read outputs from. The other state need not exist.
-- place: the prefix ws_.../env_.../ of the name, or '' for the default environment.
create table kl_internal.upstreams (
    state_id  uuid not null,
    place     text not null,
    name      text not null,
    -- outputs: all that kl has ever seen the reader use; '*' stands for any. Null: it has seen
    -- none.
    outputs   text[],
    constraint upstreams_pkey primary key (state_id, place, name),
    constraint upstreams_state_id_fkey foreign key (state_id) references kl_internal.states(id) on
        delete cascade
);
create index upstreams_name_idx on kl_internal.upstreams (name);

-- A name that a user has given to a version.
create table kl_internal.version_tags (
    state_id    uuid not null,
    tag         text not null,
    version_no  bigint not null,
    actor       text not null,
    principal   text not null,
    created_at  timestamptz not null default now(),
    constraint version_tags_pkey primary key (state_id, tag),
    constraint version_tags_version_fkey foreign key (state_id, version_no) references
        kl_internal.state_versions(state_id, version_no) on delete cascade
);

-- A group of environments. A Kilolock workspace is not a Terraform workspace.
create table kl_internal.workspaces (
    id          uuid not null default gen_random_uuid(),
    -- ws_...
    public_id   text not null,
    name        text not null,
    created_at  timestamptz not null default now(),
    constraint workspaces_pkey primary key (id),
    constraint workspaces_name_key unique (name),
    constraint workspaces_public_id_key unique (public_id)
);
