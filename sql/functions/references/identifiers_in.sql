-- An identifier is a string that is unique across cloud accounts, such as an ARN, a generated AWS
-- ID, an Azure resource ID, a Google path or a UUID. Bare names, email addresses and most ARNs
-- without an account are not identifiers: they repeat, so they would link unrelated objects.
-- An object's unique ID (core/same_object.sql) is its own identifier, whatever its format.
--
-- A string can also refer to a larger object: the ARN of an S3 object to its bucket, a version to
-- its secret, key or function, and an Azure ID to the parents with which it begins.

-- The identifiers in a string. is_whole: the entire string names the identified object.
-- kl_internal.may_mention relies on each identifier being a substring, ignoring case. Inlined.
create or replace function kl_internal.identifiers_in(p_text text)
returns table (identifier text, is_whole boolean)
language sql immutable parallel safe
as $$
    select n.identifier, n.is_all and m.word[1] = p_text and right(p_text, 1) <> '/'
    from regexp_matches(
        -- Split the text into candidates. An ARN or Azure ID at the start of the text or after a
        -- double quote may contain spaces, because names can. Other candidates end at a space.
        p_text collate "C",
        '(?:^|")(?:arn:|/subscriptions/)[^"\\,|\n]+|[^][\s"''\\,|;=<>(){}]{10,}', 'g'
    ) as m (word)
    cross join lateral regexp_replace(
        ltrim(m.word[1], '"'),
        '^(?:https:)?//[\w.-]+\.googleapis\.com/(?:\w+/){0,2}(?=projects/)|[/:]\*?$', '', 'g'
    ) as t (word)
    cross join lateral (
        values
            (case when t.word ilike '/subscriptions/%' then lower(t.word) else t.word end, true),
            (substring(t.word from '^(arn:[\w-]+:s3:::[^/]+)/'), false),  -- the bucket of a key
            (substring(t.word from '(?x) (?: ^ | /functions/ )  # without a version or a JSON key
                (arn:[\w-]+:(?: lambda | secretsmanager ):[\w-]+:\d+:(?: function | secret ):[^:]+)
                (?: : | /invocations$ )'), false),
            -- Drop the version from a Key Vault URL: destroying the object deletes all its
            -- versions.
            (substring(lower(t.word) from '(?x) ^( https://[\w-]+\.(?: vault | managedhsm )\.[\w.]+
                /(?: keys | secrets | certificates )/[\w-]+ ) (?: /\w+ )? $'), true),
            -- Drop the subscription from a role definition's ID, because each subscription that
            -- uses the definition puts its own ID in front.
            (substring(lower(t.word)
                from '/providers/microsoft\.authorization/roledefinitions/[0-9a-f-]{36}$'), true),
            -- Reduce the path of a Google secret version or key version to its secret or key, and a
            -- principal to its identity pool.
            (nullif(substring(t.word from '(?x) (?: ^ | //iam\.googleapis\.com/ )
                ( projects/.+/(?: secrets | cryptoKeys | workloadIdentityPools )/[^/]+ )
                (?: /(?: versions | cryptoKeyVersions | subject | group | attribute\.\w+ )/ | $ )'
            ), t.word), false)
    ) as n (identifier, is_all)
    where octet_length(n.identifier) <= 2500 and n.identifier ~ '(?x) ^(?:
        arn:[\w-]+:(?: [\w-]+:[\w-]*:(?!0{12})\d{12} | s3:: | route53:: ):.+
        | /subscriptions/[0-9a-f-]{36}/.+
        | /providers/microsoft\.authorization/roledefinitions/.+
        | projects/[^/]+/[^/]+/.+
        | projects/[a-z0-9][a-z0-9.:-]{5,} | folders/\d{6,}
        | https://[\w-]+\.vault\.(?: azure\.cn | usgovcloudapi\.net )/[^/]+/.+
        | https?://[^/]+/(?!0{12})\d{12}/[^/]+  # an SQS queue
        | https://[^/]+\.(?: azure\.net | windows\.net | googleapis\.com )/[^/]+(?:/.+)?
        | [a-z]+(?:-[a-z]+)*-[0-9a-f]{17}
        | (?: acl|ami|cgw|dopt|eipalloc|eni|fs|i|igw|pcx|rtb|sg|snap|subnet|vgw|vol|vpce?|vpn )
            -[0-9a-f]{8}
        | (?!0{8})[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}
        | (?=.*\d)(?=.*[A-Z])[A-Z0-9]{13,32}  # Route 53, CloudFront
    )$';
$$;

-- A fast prefilter, which is false if a text contains no identifier. Inlined.
create or replace function kl_internal.may_have_identifier(p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select p_text collate "C" ~ '/|arn:|-[0-9a-f]{4}|[A-Z0-9]{13}';
$$;

-- The IDs of the resource group and of the resources that contain an Azure object.
create or replace function kl_internal.azure_parents(p_id text)
returns setof text
language sql immutable parallel safe
as $$
    -- An ID consists of pairs /TYPE/NAME. Return each shorter prefix of whole pairs, except the
    -- first pair alone (the subscription) and a prefix that ends in /providers/NAMESPACE, which is
    -- not an object.
    select '/' || array_to_string(id.segments[:parent.length], '/')
    from string_to_array(
        lower(btrim(split_part(p_id, '|', 1), '/') collate "C"), '/'
    ) as id (segments)
    cross join generate_series(4, cardinality(id.segments) - 1, 2) as parent (length)
    where id.segments[parent.length - 1] <> 'providers' and length(id.segments[2]) = 36
        and octet_length(p_id) <= 2500;
$$;
