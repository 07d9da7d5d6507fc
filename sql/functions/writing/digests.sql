-- Two objects are equal when their digests are equal. pyengine/statefile computes the same digests
-- in Python, so the two implementations must agree.

create or replace function kl_internal.object_digest(
    p_address      text,
    p_block        uuid,
    p_deposed      text,
    p_provider     text,
    p_dependencies uuid,
    p_body         json
)
returns uuid
language sql immutable parallel safe
as $$
    select kl_internal.text_digest(
        p_address || E'\n' || p_block::text || E'\n' || coalesce(p_deposed, '') || E'\n'
        || coalesce(p_provider, '') || E'\n' || coalesce(p_dependencies::text, '') || E'\n'
        || p_body::text
    );
$$;

create or replace function kl_internal.block_digest(
    p_mode     text,
    p_type     text,
    p_name     text,
    p_module   text,
    p_provider text,
    p_extra    json
)
returns uuid
language sql immutable parallel safe
as $$
    select kl_internal.text_digest(
        p_mode || E'\n' || p_type || E'\n' || p_name || E'\n' || coalesce(p_module, '') || E'\n'
        || coalesce(p_provider, '') || E'\n' || coalesce(p_extra::text, '')
    );
$$;

create or replace function kl_internal.lists_digest(p_dependencies json, p_depends_on json)
returns uuid
language sql immutable parallel safe
as $$
    select kl_internal.text_digest(
        coalesce(p_dependencies::text, '') || E'\n' || coalesce(p_depends_on::text, '')
    );
$$;
