-- Whether a string "announces" a secret: it says that it holds a credential, and so is masked under
-- any name, even if its words are plain. Only these forms count:
--
--     -----BEGIN RSA PRIVATE KEY       the PEM header of a private key
--     Bearer sunshine                  as the whole string
--     Authorization: Bearer sunshine   as a header in a text
--
-- A placeholder after "Bearer", such as YOUR_TOKEN, does not count. The prefilters
-- kl_internal.has_stem and kl_internal.may_name_secret must match each form.
create or replace function kl_internal.announces_secret(p_text text)
returns boolean
language plpgsql immutable parallel safe
as $$
declare
    -- Capture the word after "Bearer" and a space, which may be escaped, as in Bearer%20x. A
    -- variable, such as $TOKEN or <token>, does not match.
    v_bearer      constant text := 'bearer(?:\\?[ \t]+|%20|\+)(\w[^\s"''\\,;]*)';
    v_header      constant text := 'authorization[]\\"'' ]*(?:[:=,]|=>)[\s\\"'']*';
    v_placeholder constant text := '(?x) ^(?:
        [A-Z]{1,12} | [A-Z]+ (?:[_-][A-Z]+)+ | [Yy]our[_-].*
        | [Tt]okens? | [Aa]uth(?:entication|orization)? | [Hh]eaders? | [Ss]cheme
    ) \.* $';
begin
    if p_text collate "C" ~ '-----BEGIN [A-Z0-9 ]*PRIVATE KEY' then
        return true;
    elsif p_text collate "C" !~* 'bearer' then
        return false;
    end if;
    return exists (
        select
        from regexp_matches(p_text, '(?i)^\s*' || v_bearer || '\s*$') as whole (match)
        where whole.match[1] !~ v_placeholder
        union all
        select
        from regexp_matches(p_text, '(?i)' || v_header || v_bearer, 'g') as header (match)
        where header.match[1] !~ v_placeholder
    );
end;
$$;

-- Return the manifest of a Kubernetes Secret with its data masked. The keys stay visible. secrets
-- has the values whose copies must be masked too: as in mask_named_part, those that are not short
-- or word-like.
create or replace function kl_internal.mask_secret_data(
    p_manifest  jsonb,
    out shown   jsonb,
    out secrets jsonb[]
)
language plpgsql immutable parallel safe
as $$
begin
    shown := kl_internal.mask_path(p_manifest, '[{"type": "get_attr", "value": "data"}, {}]');
    shown := kl_internal.mask_path(shown, '[{"type": "get_attr", "value": "stringData"}, {}]');
    secrets := array(
        select hidden.value
        from kl_internal.hidden_values(p_manifest, shown) as hidden (value)
        where length(hidden.value #>> '{}') >= 8
            and not kl_internal.is_like_name(hidden.value #>> '{}')
            and not kl_internal.may_be_reference(hidden.value #>> '{}')
    );
end;
$$;

-- Whether a YAML text has the manifest of a Kubernetes Secret with data. Inlined.
create or replace function kl_internal.has_secret_manifest(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select p_text collate "C" ~ '(?n)^[ -]*"?kind"?: +["'']?Secret["'']?[ \r]*(?:#.*)?$'
        and p_text collate "C" ~ '(?n)^[ -]*"?(?:data|stringData)"?:';
$$;
