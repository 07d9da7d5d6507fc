-- Rules that exchange an OpenID Connect identity for a token, and tokens for one slice.

-- claims: an object of strings. keys: a JSON Web Key Set; null: fetch the issuer's.
-- scopes: null in a rule for jobs. In a rule for people, audience is the client ID.
create table kl_internal.rules (
    name            text not null,
    issuer          text not null,
    audience        text not null,
    claims          jsonb not null,
    keys            jsonb,
    scopes          text,
    client_secret   text,
    permissions     text[] not null,
    environment_id  uuid,
    state_prefix    text,
    slice           text,
    lifetime        interval not null,
    created_at      timestamptz not null default now(),
    created_by      text not null,
    constraint rules_pkey primary key (name),
    constraint rules_environment_id_fkey
        foreign key (environment_id) references kl_internal.environments (id)
);

-- identity: what the identity provider has proven. A token that has one is named after its rule.
alter table kl_internal.tokens
    add column slice text,
    add column identity jsonb,
    drop constraint tokens_permissions_check,
    add constraint tokens_permissions_check check (
        cardinality(permissions) > 0
        and permissions <@ array[
            'state:view', 'state:read', 'state:write', 'outputs:read', 'metrics:read', 'admin'
        ]
    );

create index tokens_expires_at_idx on kl_internal.tokens (expires_at) where identity is not null;

-- identity: the token's, with token_name. A version keeps a copy, because the token may be deleted,
-- or be in another database.
alter type kl_internal.caller add attribute slice text, add attribute identity jsonb;
alter table kl_internal.state_versions add column identity jsonb;
