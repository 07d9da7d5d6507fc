-- Whether a string "announces" a secret: it contains a credential in a recognizable format, and so
-- is masked under any name. Only four formats count: the PEM header of a private key, Bearer
-- before a literal token, the token prefixes of GitHub, GitLab and Slack, and the URL of a Slack
-- webhook. The prefilters kl_internal.has_stem and kl_internal.may_name_secret must match each
-- format, or masking skips the string.
create or replace function kl_internal.announces_secret(p_text text)
returns boolean
language plpgsql immutable parallel safe
as $$
declare
    -- Match a token prefix only if the text after it looks random, because an ordinary name such as
    -- xapp-prod-logs can have the same prefix.
    v_prefixed constant text := '(?x) (?:' || kl_internal.token_prefixes() || ')' || $pattern$
        (?= [\w.-]{20} ) (?! [a-z]{4,}[_-][A-Za-z0-9]{2} )
        [\w.-]{0,19} (?: [A-Z] | [a-z0-9]{14} | \d{9} )
    $pattern$;
    -- The slashes may be escaped, as in JSON or inside another URL.
    v_webhook  constant text := $pattern$(?x)
        hooks\.slack(?:-gov)?\.com (?:\\*/|%2[Ff]) (?:services|workflows|triggers)
        (?: (?:\\*/|%2[Ff]) \w+ ){3}
    $pattern$;
begin
    return p_text collate "C" ~ '-----BEGIN [A-Z0-9 ]*PRIVATE KEY'
        or p_text collate "C" ~ v_prefixed
        or p_text collate "C" ~ v_webhook
        or p_text collate "C" ~* 'bearer' and kl_internal.has_bearer_token(p_text);
end;
$$;

-- The prefixes of GitHub, GitLab and Slack tokens, as a regular expression in expanded syntax (?x).
create or replace function kl_internal.token_prefixes()
returns text
language sql immutable parallel safe
as $$
    select '
        gh[pousr]_ | github_pat_
        | gl (?:pat|oas|dt|rt|rtr|cbt|ptt|ft|imt|agent|wt|soat|ffct) - | GR1348941
        | xox[abcdeoprs]- | xapp- | xwfp-';
$$;

-- Whether a string has a literal token after "Bearer", rather than a placeholder such as
-- YOUR_TOKEN. What counts as a token depends on the context:
--
--     Bearer sunshine                  the whole string: anything but a placeholder
--     Authorization: Bearer sunshine   a header in a text: anything but a placeholder
--     send Bearer k3Jd9Qx7Z2 with it   anywhere else: only what looks like a token
create or replace function kl_internal.has_bearer_token(p_text text)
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
    return exists (
        select
        from regexp_matches(p_text, '(?i)^\s*' || v_bearer || '\s*$') as whole (match)
        where whole.match[1] !~ v_placeholder
        union all
        select
        from regexp_matches(p_text, '(?i)' || v_header || v_bearer, 'g') as header (match)
        where header.match[1] !~ v_placeholder
        union all
        select
        from regexp_matches(p_text, '(?i)' || v_bearer, 'g') as prose (match)
        where prose.match[1] ~ '(?=[A-Za-z]*\d)[A-Za-z0-9]{9}|[A-Za-z]{20}'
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
