-- Find the secrets that a text other than JSON names, as in DB_PASS=x, db_pass: x and
-- pg://app:x@db. named_values.sql masks such a text as a whole.

-- Whether a text assigns a secret to a name, or has a URL with a password.
create or replace function kl_internal.assigns_secret(p_text text)
returns boolean
language plpgsql immutable parallel safe
as $$
declare
    -- Capture the password in ://USER:PASSWORD@. Do not match after a port, as in
    -- ://host:5000/app:v1@sha256, because neither a port nor the tag of an image is a password.
    v_in_url constant text := '://[^/:\s"]*:(?!\d+[/?,;])([^@\s"]+)@';
begin
    return exists (
        select
        from kl_internal.assignments(p_text) as outermost
        cross join lateral (
            select outermost.name, outermost.value
            -- Also check the assignments inside a value, as in DSN="host=db password=x".
            union all
            select nested.name, nested.value from kl_internal.assignments(outermost.value) as nested
        ) as assignment
        where assignment.value <> '' and assignment.name <> 'key'
            and kl_internal.secrecy(assignment.name, assignment.value)
                >= kl_internal.level('secret')
    ) or exists (
        select
        from regexp_matches(p_text, v_in_url, 'g') as url (match)
        where kl_internal.secrecy('password', url.match[1]) >= kl_internal.level('secret')
    );
end;
$$;

-- The assignments, such as DB_PASS=x, whose names may indicate a secret, in a script, a YAML
-- document or a connection string. An unquoted value ends after its first word. Inlined.
create or replace function kl_internal.assignments(p_text text)
returns table (name text, value text)
language sql immutable parallel safe
as $$
    select
        assignment.match[1],
        rtrim(coalesce(assignment.match[2], assignment.match[3], assignment.match[4]), '\')
    from regexp_matches(
        p_text,
        '(?ix) ( [\w.-]* ' || kl_internal.hinted_name() || ')' || $pattern$
            # The value may be on a line after its name.
            (?: \\*["']? (?:[ \t]+\#[^\n]{0,200}\n)? [\s,:]+ \\*["']? value )?
            (?:
                (?:\\*["'])? \]? [ \t]* (?::=|=>|=) [ \t]*
                | (?: \\*["'] [ \t]*: | [ \t]*:[ \t] (?![ \t]*\#) )  # no ARN, and no comment
                    # Skip an anchor of YAML: "&db VALUE", or "&db" before a block.
                    [ \t]* (?:&[\w-]+[ \t]+)? (?! &[a-z_-]+\d?[ \t]*\r?\n | &[\w-]+[ \t]+[^\s\#] )
            )
            (?:
                \\*" ([^"\n]*) | ' ([^'\n]*)
                # Inside another string, the quotes are doubled or escaped.
                | (?:[\\"']+(?=\w))?
                # A value may start with ampersands, unlike the empty one in ?password=&user=ann.
                ( (?: &+(?![a-z_.-]+\d?=|amp;) )? [^\s"'\\=;&,] [^\s"';&,]* )
            )
        $pattern$,
        'g'
    ) as assignment (match)
    union all
    select named.name, named.value from kl_internal.values_named_by_syntax(p_text) as named;
$$;
