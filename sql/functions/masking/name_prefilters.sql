-- Fast tests that spare most values the search for named secrets (named_values.sql). Each must be
-- true for every text in which that search would mask something.

-- A prefilter that avoids traversing most objects and fields. It is false if a JSON text has no
-- name that suggests a secret, no URL with a password, and no recognizable credential. Inlined.
create or replace function kl_internal.may_name_secret(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select replace(replace(replace(replace(
        lower(p_text collate "C"), '": "(sensitive value)"', 'x'),
        -- Ignore these two names, which are frequent and never name a secret.
        '"key": ', 'x'), 'http_tokens', 'x'),
        -- Ignore "key" in the ARN of a KMS key too, because no name ends before a slash. The
        -- exception is a text with Unicode escapes, which could hide a name from this prefilter.
        ':key/', case when strpos(p_text, '\u') = 0 then ':x/' else ':key/' end
    ) ~ (
        '(?x)' || kl_internal.hinted_name()
        -- The name must end here. Skip a JSON key whose value is null, a Boolean or empty.
        || '(?: [^a-z_"] | "[^:] | ":[^\ ] | ":\ (?: [^"[nft] | "[^"] | \[[^]] ) )'
        || '| :\\*/\\*/ [^/:\s"]* : [^@\s"]+ @'
        || '| bearer[\ \\%+] | private\ key'
        || '|' || kl_internal.password_syntax_hint()
    );
$$;

-- Whether a text has a fragment, such as "pass" or "key", of a secret's name or of a credential.
-- This prefilter is coarser and much faster than may_name_secret. It uses one regular expression,
-- which scans the text once, whereas LIKE ANY would scan it for each pattern. Inlined.
create or replace function kl_internal.has_stem(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select lower(p_text collate "C") ~ (
        'pass|pw|secret|token|key|string|sig|dsn|hook|credential|@|bearer|psk|auth|'
        || kl_internal.password_syntax_hint()
    );
$$;

-- A regular expression, in expanded syntax, for the name endings that may indicate a secret.
create or replace function kl_internal.hinted_name()
returns text
language sql immutable parallel safe
as $$
    select '(?:' || kl_internal.name_pattern('hint') || ')'
        || '(?:' || kl_internal.name_pattern('variant') || ')?';
$$;
