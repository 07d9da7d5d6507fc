-- Find the secrets that a command, a statement or a file names without "=" or ":". Their words may
-- be plain, so only the syntax gives them away. assigned_secrets.sql treats them as assignments.
--
--     --password x, --api-key x                 an option that is named like a secret
--     <password>x</password>                    such an element
--     PASSWORD 'x', IDENTIFIED BY 'x'           SQL
--     requirepass x                             a line of a configuration file
--     -u ann:x, ann:x@tcp(db)                   a user and a password
--     mysql -px, docker login -p x              the short option of a common command

-- Return each such value with its name, for kl_internal.secrecy to judge. All forms share one
-- regular expression, because a session keeps only 32 of them compiled. Inlined.
create or replace function kl_internal.values_named_by_syntax(p_text text)
returns table (name text, value text)
language sql immutable parallel safe
as $$
    select
        coalesce(found.match[1], found.match[2], 'password'),
        rtrim(coalesce(
            found.match[3], found.match[4], found.match[5], found.match[6], found.match[7]
        ), '\')
    from regexp_matches(
        p_text collate "C",
        format(
            $pattern$(?ix)
                (?:
                    # An option or a variable. Its value may be the next element of a YAML list.
                    (?:^|[\s"'[]) (?: --? (?!-?no-) | (?:env|arg|setx?|define) [\ ("']+ (?=\w+_) )
                        ( (?:\w[\w.-]*)? %1$s ) ["']? [\s,\\]+ (?:-\s+)?
                    # XML.
                    | [<>"] ( [\w:.-]* %1$s ) (?: > | (?:>|</name>) \s* <value> | "\s+value= )
                    | %2$s
                )
                (?: \\*" ([^"\\\s;,)][^"\\\n]*) | ' ([^'\s;,)][^'\n]*)
                    # Inside another string, the quotes are doubled or escaped.
                    | (?:[\\"']+(?=\w))? ([^\s"'\\<>|;&,=\#-] [^\s"'<;,]*) )
                | %3$s
            $pattern$,
            kl_internal.hinted_name(),
            kl_internal.before_password_pattern(),
            kl_internal.enclosed_password_pattern()
        ),
        'g'
    ) as found (match);
$$;

-- A regular expression, in expanded syntax, for the text directly before a password.
create or replace function kl_internal.before_password_pattern()
returns text
language sql immutable parallel safe
as $$
    select $pattern$
        # SQL, and calls. Only quotes, or the rest of the statement, tell them from prose.
        (?: password | pwd | identified \s+ (?:with\s+\w+\s+)? by ) [\ \t(:]+ (?=\\*["'])
        | user \s+ \S+ \s+ identified \s+ by \s+
        # Redis, .netrc, debconf, and any line that has only the name and a value.
        | (?: requirepass | masterauth | login\ \S+\ password | _password\ password ) [\ \t]+
        | \n [\ \t]* (?: [\w.-]*password | auth_pass ) [\ \t]+ (?=\S+[\ \r]*(?:\n|$))
        # Headers.
        | authorization: \ * (?:basic|token|apikey) \ +
        | \ -H \ ["']? [\w-]* (?:key|token|secret) :
        # A user before the password. The numbers in "docker run -u 0:0" are a user and a group.
        | (?:^|\s) (?:-u|--user|--proxy-user) [\ =]* ["']? [\w.@$%{}-]* : (?!//|\d+\M)
        | chpasswd (?: \s*<<[^:]*[\s"'] | :[^|]*list:[\s|"'-]* ) [\w.-]+ : (?=\S)
        # Commands. To MySQL, a word after "-p " is the database.
        | \m (?:mysql|mariadb) [\w-]* (?:\ [^\n|;&]*)? \ -p (?!\d+\M)
        | \m (?:sshpass|login|sqlcmd|mongo\w*) (?:\ [^\n|;&]*)? \ -p \ + (?!\d+(?::|\M))
        | \m redis-cli (?:\ [^\n|;&]*)? \ -a \ +
        | \m htpasswd \ +-\w*b\w* \ +\S+ \ +\S+ \ +
        | \m net\ user \ +\S+ \ + (?!/)
        | \ -pass\w* \ pass:
        | ConvertTo-SecureString \ + (?:-String\ +)?
    $pattern$;
$$;

-- A regular expression, in expanded syntax, for the passwords that the text after them gives away.
-- Each of its two alternatives captures the password.
create or replace function kl_internal.enclosed_password_pattern()
returns text
language sql immutable parallel safe
as $$
    select $pattern$
        # A connection without a scheme. The port or the path tells it from user:ann@example.com.
        (?:^|[\s"'=]) [\w.-]+ : ([^\s"'/:][^\s"']*) @ (?: \w*\( | [\w.-]* (?: :\d+\M | /\w ) )
        # The input of a command that reads a password.
        | echo \ + ["']? (?:[\w.$-]+:)? ([^\s"':|]+) ["']? \ * \| [^\n|;&]*
            (?: passwd | --password-stdin )
    $pattern$;
$$;

-- A regular expression that the lower-case JSON text of each form matches, unless the form has a
-- name that suggests a secret. The prefilters has_stem and may_name_secret include it.
create or replace function kl_internal.password_syntax_hint()
returns text
language sql immutable parallel safe
as $$
    select '[\s"]-[aup]|-user[\s"=]|identified\s|net\suser|masterauth|authorization:|passwd'
        || '|@[\w.-]*[(:/]';
$$;

-- Whether the element p_no of a list of arguments is a secret, as in ["--password", "x"].
create or replace function kl_internal.is_secret_argument(p_arguments jsonb, p_no integer)
returns boolean
language plpgsql immutable parallel safe
as $$
declare
    v_argument constant text := p_arguments ->> p_no;
    v_previous constant text := case when p_no > 0 then p_arguments ->> (p_no - 1) end;
    v_command  text;
begin
    if jsonb_typeof(p_arguments -> p_no) <> 'string'
        or (v_previous ^@ '-' or v_argument ^@ '-') is not true
    then
        return false;
    end if;
    v_command := concat_ws(' ', left(p_arguments ->> 0, 100), v_previous, v_argument);
    return exists (
        select
        from kl_internal.values_named_by_syntax(v_command) as named
        where (v_argument ^@ named.value or right(v_argument, length(named.value)) = named.value)
            and kl_internal.secrecy(named.name, named.value) >= kl_internal.level('secret')
    );
end;
$$;
