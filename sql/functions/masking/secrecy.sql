-- Return the level (see kl_internal.level) that says how strongly a name and its value suggest a
-- secret. All masking by name uses this function, and each caller chooses a minimum level. The
-- levels, from lowest to highest:
--
--   identifier  The name denotes an identifier: secret_arn, username.
--   neutral     The name gives no indication: LOG_LEVEL.
--   possible    It may be a secret: token_lifetime, creation_token, TOKEN = "$VAR".
--               It counts as one only inside a value that is known to be sensitive.
--   probable    Providers use this name for secrets (a "core" name), but the value may be a
--               reference: api_key = "$VAR". It is masked if the name is that of an attribute or of
--               a key in an attribute's map, but not if the name is inside a string.
--   secret      A string is masked wherever it occurs: JWT_SECRET = "k3Jd9".
--   password    A secret that a person chooses, so it need not look random: DB_PASS = "sunshine".
--
-- If p_value is null, only the name counts.
create or replace function kl_internal.secrecy(p_name text, p_value text)
returns integer
language plpgsql immutable parallel safe
set search_path = pg_catalog, pg_temp
as $$
declare
    v_name    constant text := lower(p_name collate "C");
    v_is_core constant boolean := v_name ~ kl_internal.name_ending('core');
    v_level   integer;
begin
    if v_name ~ kl_internal.name_ending('doubtful') and not v_is_core then
        return kl_internal.level('possible');
    elsif v_name ~ kl_internal.name_ending('password', p_has_variants => true) then
        v_level := kl_internal.level('password');
    elsif v_is_core or v_name ~ kl_internal.name_ending('secret', p_has_variants => true) then
        v_level := kl_internal.level('secret');
    elsif v_name ~ kl_internal.name_ending('address') then
        -- Under a name such as webhook or dsn, only a URL or USER:PASSWORD is a secret. Under
        -- one such as NEO4J_AUTH, a URL is not, but USER/PASSWORD is.
        return case
            when p_value ~ case
                when right(v_name, 4) = 'auth' then '^(?!arn:)[\w.+@-]+[:/](?!/)\S'
                else '^(?!arn:)[\w.+-]+:\S'
            end then kl_internal.level('secret')
            else kl_internal.level('possible')
        end;
    elsif v_name ~ kl_internal.name_ending('identifier') then
        return kl_internal.level('identifier');
    elsif p_name ~ '_KEY$' and p_value ~ '^\S{16}' then  -- a variable such as STRIPE_KEY
        v_level := kl_internal.level('secret');
    elsif v_name ~ kl_internal.name_ending('mention') then
        return kl_internal.level('possible');
    elsif v_name ~ kl_internal.name_ending('label') then
        return kl_internal.level('identifier');
    elsif v_name ~ kl_internal.name_ending('key') then
        return case
            when kl_internal.is_like_name(p_value) then kl_internal.level('neutral')
            else kl_internal.level('possible')
        end;
    else
        return kl_internal.level('neutral');
    end if;
    -- The name suggests a secret. Lower the level if the value is empty, or is or may be a setting
    -- or a pointer to a secret that is stored elsewhere.
    if p_value = '' or kl_internal.is_setting_or_reference(p_value) then
        return kl_internal.level('possible');
    elsif kl_internal.may_be_reference(p_value) then
        return case
            when v_is_core then kl_internal.level('probable')
            else kl_internal.level('possible')
        end;
    end if;
    return v_level;
end;
$$;

-- The number of a level. Inlined.
create or replace function kl_internal.level(p_name kl_internal.secrecy_level)
returns integer
language sql immutable parallel safe
as $$
    select case p_name
        when 'identifier' then -1
        when 'neutral' then 0
        when 'possible' then 1
        when 'probable' then 2
        when 'secret' then 3
        when 'password' then 4
    end;
$$;

-- Return a regular expression, in expanded syntax (?x), for the lower-case endings of one kind of
-- name. "core" has the names that providers use for secrets, "doubtful" those that only resemble
-- them, and "variant" the suffixes that may follow a name, such as _prod. kl needs some patterns
-- without a database, so `make docs` copies them to pyengine/facts/generated.py.
create or replace function kl_internal.name_pattern(p_kind text)
returns text
language sql immutable parallel safe
as $$
    select case p_kind
        when 'core' then '
            password | passphrase | connection[_-]?string
            | private[_-]?key (?:_pem|_openssh|_pem_pkcs8)?
            | (?:client|shared|signing|webhook) [_-]?secret | secret[_-]? (?:string|binary|token)
            | (?:api|preshared|(?:secret|primary|secondary)(?:[_-]?access)?) [_-]?key
            | (?:authorization|bgp_auth|shared|storage(?:_account)?_access) _key
            | (?:access|api|auth|authorization|hec|refresh|session) [_-]?token'
        when 'password' then '
            passwords? | passwd | passphrase | passcode | pass | pwd | (?:[_.-]|db) pw'
        when 'secret' then '
            secrets? | token | (?:access|api|auth) [_-]?tokens | (?:^|[.])tokens
            | api[_.-]?keys | secret_key_base | psk
            | (?:account|api|app|auth|encryption|license|master|private|secret|signing) [_.-]?key
            | shared[_-]?access[_-]?(?:key|signature) | sig'
        when 'address' then '
            webhook (?:[_-]?ur[il])? | dsn | credentials? | (?:^|[_.-]|basic) auth'
        when 'doubtful' then '
            (?:creation|idempotency|client_?request|continuation|next_?page) [_-]?token
            | (?:domain_verification|validation|^lock|^next|^page|^sync|^update|^version) [_-]?token
            | (?:existing|pull|tls|cert|certificate) [_-]?secrets?
            | (?:kms|default)[\w-]*(?:encryption|master) [_-]?key
            | bypass | compass | nopasswd | chpasswd | client_certificate | external_id'
        when 'identifier' then '
            (?:arn|id|name|version|type|url|uri|endpoint|path|file) s? | ^user | ^region
            | (?:public|kms|s3|object|hash|range|sort|partition|cache|tag|site) [_-]?keys?'
        -- These are identifiers, unless the name also mentions a secret. A password_digest, for
        -- example, could be used to test guesses of the password.
        when 'label' then '
            (?:tag|digest|host) s? | namespace | prefix'
        when 'mention' then '
            (?:passw|passphrase|secret|token|connection.?string) .* | pw | ^keys?
            | (?:api|access|account|encryption|master|primary|private|secondary) .?key .*
            | (?:shared|signing) .?key .*'
        when 'key' then '
            keys?'
        -- "hint" is a short pattern for prefilters, where the full patterns would take ten times as
        -- long. Every name of level probable or higher has one of these endings, perhaps before a
        -- suffix such as _2 or _PROD. The first prefilter, kl_internal.has_stem, must also match
        -- each ending.
        when 'hint' then '
            pass (?:words?|wd|phrase|code)? | pwd? | secrets? | tokens? | string | binary
            | key (?:s|_base|_pem|_openssh|_pem_pkcs8)? | sig (?:nature)? | hook (?:.?ur[il])?
            | credentials? | dsn | psk | auth'
        -- Attributes that say where an object is, and are seldom derived from a secret argument.
        -- URLs and digests are not listed, because they can contain or reveal a secret.
        when 'locator' then '
            (?:^|_) (?:id|arn|name|address|endpoint|host|hostname|fqdn|port|region|self_link
            | version) s?'
        -- Settings whose values, such as "production", occur in many unrelated objects.
        when 'setting' then '
            (?:^|_) (?:id|arn|(?:host|user)?name|host|user|region|location|zone
            | database|schema|role|owner|namespace|project|environment|engine|type) s?'
        when 'plural' then '
            passwords | secrets | tokens | keys'
        when 'variant' then '
            [_.-]? (?:v?\d+|prod|production|live|stage|staging|qa|uat|dev|test|old|new
            | ro|rw|readonly|admin|root|main|replica|value|b64|base64)'
    end;
$$;

-- The regular expression that matches the names of a kind by their ending. p_has_variants allows a
-- suffix, as in API_KEY_2 or DB_PASSWORD_PROD.
create or replace function kl_internal.name_ending(
    p_kind         text,
    p_has_variants boolean default false
)
returns text
language sql immutable parallel safe
as $$
    select '(?x)(?:' || kl_internal.name_pattern(p_kind) || ')' || case
        when p_has_variants then '(?:' || kl_internal.name_pattern('variant') || ')?$'
        else '$'
    end;
$$;

-- Whether a string is a setting or refers to a secret stored elsewhere, and so is not masked
-- because of its name. Examples are REQUIRE_API_KEY = "true", and a DB_PASSWORD that holds the ARN
-- of the password. Masking such a string would also mask every equal value in its object. Inlined.
create or replace function kl_internal.is_setting_or_reference(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select lower(p_text) in ('true', 'false', 'yes', 'no', '0', '1', 'enabled', 'disabled')
        or p_text in ('seconds', 'minutes', 'hours', 'days')  -- the unit of a token's lifetime
        or p_text in ('string', 'number', 'bool', 'dynamic')  -- the type of a dynamic value's field
        or p_text ~ '(?x)^(?:
            arn:aws[a-z-]*:(?:secretsmanager|ssm|kms):\S+
            | projects/[^/]+/(?:locations/[^/]+/)?secrets/[\w/-]+
            | @Microsoft\.KeyVault\([^()]+\)
            # The path of a parameter or file. Only words count: base64 can start with a slash too.
            | (?:/[a-z_.-]+\d?)+/(?:[a-z_.-]+|[A-Z_]+)
        )$';
$$;

-- Whether a string looks like a setting or a reference, such as "none" or "$VAR". This is less
-- certain than is_setting_or_reference, because a real password could have such a form. Inlined.
create or replace function kl_internal.may_be_reference(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select lower(p_text) in (
        'null', 'none', '~', '{', '{}', '[]', 'on', 'off', 'required', 'optional', 'read', 'write',
        'list', 'map', 'set', 'object', 'tuple', '(known after apply)'
    ) or p_text ~ '(?x)
        ^(?: \$[{(] | \{\{ | ` | \$\$?\.[A-Za-z] | \{\w+:$ | ![A-Z][a-z]+$ )  # an expression
        | ^(?:
            \$ (?:[A-Z_][A-Z0-9_]*|[a-z_]+\d?|[a-z]+(?:[A-Z][a-z]{2,})+|\d|env:\w+) \)?
            | %[A-Z_]+%
            | arn:[a-z-]+:\S+ | projects/[\w/.-]+ | /subscriptions/[\w/.-]+
            | (?:https?|s3)://[^\s@?]+
            | (?:vault|ssm|secretsmanager|file|op):[\w/.\#-]* / [\w/.\#-]+
            | terraform-\d{18}[0-9a-f]+  # the idempotency key that providers generate
            # A path of words, some of which may be capitalized or have a number.
            | (?:[.~]?\.?/)? (?: (?:[a-z_.-]+\d{0,4}[a-z_.-]*|[a-z]*(?:[A-Z][a-z]{2,})+) / )+
                (?:[a-z_.-]+\d{0,2}|[A-Z_]+|[A-Z][a-z]|[a-z]*(?:[A-Z][a-z]{2,})+)
            | /[a-z_.-]+
        )$' and p_text !~ '^\$\{\w+:[-=][^}$]'  -- in ${NAME:-default}, default may be a secret
    -- Also match CodeBuild's reference SECRET:KEY:STAGE, if KEY is named like a secret, as in
    -- prod/db:password.
    or p_text ~* (
        '(?x) ^ (?: [a-z][\w.-]* [/!] [\w./-]+ : [\w-]*'
        -- If SECRET has no slash, allow fewer prefixes in KEY. The string could then be
        -- USER:PASSWORD, and admin:supersecret must not count as a reference.
        || '| [a-z][\w.-]* : (?:[a-z0-9]+[_-])* (?:api|db|access|secret|auth|client|private)? )'
        || '(?:' || kl_internal.name_pattern('hint') || '| value | pat)'
        || '(?:' || kl_internal.name_pattern('variant') || ')?'
        || '(?: :AWS[a-z]+ | :: )? $'
    );
$$;

-- Whether a string consists of lower-case words, such as "postgres" or "orders-prod". Even under a
-- secret's name, such a string is often just a name, so callers use this test to avoid masking its
-- other occurrences as copies of a secret. Inlined.
create or replace function kl_internal.is_like_name(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select p_text ~ '(?x)^(?:
        [a-z]+ | [a-z]+ (?:\d[a-z]*)? (?: [._/-] (?:[a-z]+(?:\d{1,4}[a-z]*)?|\d{1,2}) )+
    )$';
$$;
