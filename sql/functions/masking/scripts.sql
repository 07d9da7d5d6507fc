-- Nothing tells a password that a person has chosen, such as Summer2026, from a plain word. So the
-- views also hide the two places that most often have one:
--
--     a script                              (sensitive value)
--     https://ann@git.example.com/shop.git  https://(sensitive value)@git.example.com/shop.git
--
-- These masks are guesses, and count as hidden words (plain_value.sql). In an exempt attribute, a
-- script is judged word by word instead. So it is in a review, whose reader must see what changes.
-- Judged like that, a URL with a user is one hidden word.

-- Return p_value without its scripts and the users of its URLs. The parameters are those of
-- plain_part, and the settings are those of plain_value.
create or replace function kl_internal.mask_scripts(
    p_value  jsonb,
    p_name   text,
    p_steps  text[],
    p_exempt text[],
    p_levels integer default 50
)
returns jsonb
language plpgsql immutable parallel safe
as $$
declare
    v_kind     constant text := jsonb_typeof(p_value);
    v_text     text;
    v_document jsonb;
    v_shown    jsonb;
begin
    if kl_internal.is_exempt(p_steps, p_exempt) then
        return p_value;
    elsif p_levels = 0 then  -- deeper than providers nest
        return '"(sensitive value)"';
    elsif v_kind = 'object' then
        return p_value || coalesce(jsonb_object_agg(field.key, kl_internal.mask_scripts(
            field.value, judged.name, p_steps || field.key, p_exempt, p_levels - 1
        )), '{}')
        from jsonb_each(p_value) as field
        cross join kl_internal.judged_name(p_value, field.key, p_name) as judged (name)
        where field.value <> 'null' and kl_internal.may_have_script(judged.name, field.value);
    elsif v_kind = 'array' then
        return coalesce(jsonb_agg(
            kl_internal.mask_scripts(element.value, p_name, p_steps, p_exempt, p_levels - 1)
            order by element.no
        ), '[]')
        from jsonb_array_elements(p_value) with ordinality as element (value, no);
    elsif v_kind <> 'string' or p_value = '""' then
        return p_value;
    end if;

    v_text := p_value #>> '{}';
    if kl_internal.is_script(p_name, v_text) then
        return '"(sensitive value)"';
    end if;
    v_document := kl_internal.decoded(p_value);
    if v_document = p_value then
        return to_jsonb(kl_internal.without_url_users(v_text));
    end if;
    -- Encode the document again only if it has changed, because that changes its white space.
    v_shown := kl_internal.mask_scripts(v_document, '', p_steps, p_exempt, p_levels - 1);
    return case when v_shown = v_document then p_value else to_jsonb(v_shown::text) end;
end;
$$;

-- Whether a string is a script, by its name or by the start of a line. Any line counts, because a
-- MIME archive or a YAML document can contain a script.
create or replace function kl_internal.is_script(p_name text, p_text text)
returns boolean
language sql immutable parallel safe
as $$
    select p_text collate "C" ~* '(?n)^[ \t\uFEFF]*(?:#!|#cloud-config|<powershell>|<script>)'
        or p_name collate "C" ~* kl_internal.script_name_pattern()
        -- These name a script's place or a setting, as in startup-script-url, or no script at all.
        and p_name collate "C" !~* (
            'database(?!64)|(?:ur[il]|path|dir|location|bucket|arn|id|name|label|version|format'
            || '|type|behavior|enabled)s?$'
        )
        -- Providers store the SHA-1 of a machine's user data in its place.
        and p_text collate "C" !~ '^[0-9a-f]{40}$';
$$;

-- A regular expression for a part of a name, such as user_data, customData or startup-script.
-- Inlined.
create or replace function kl_internal.script_name_pattern()
returns text
language sql immutable parallel safe
as $$
    select '(?:user|custom|vendor).?data|cloud.?(?:init|config)'
        || '|(?:start(?:up)?|shutdown|boot(?:strap)?|init|specialize).?script';
$$;

-- A quick test that is true of every value that mask_scripts would change. Inlined.
create or replace function kl_internal.may_have_script(p_name text, p_value jsonb)
returns boolean
language sql immutable parallel safe
as $$
    -- In a JSON-encoded string, Terraform escapes ">" with a backslash.
    select (p_name || p_value::text) collate "C" ~* (
        '#!|(?:powershell|script)[>\\]|://[^/@ ]+@|' || kl_internal.script_name_pattern()
    );
$$;

-- Hide the user of each HTTP URL. If the text has words that are not plain, hide the whole URL,
-- because plain_text would take the two halves of the mask for words. Inlined.
create or replace function kl_internal.without_url_users(p_text text)
returns text
language sql immutable parallel safe
as $$
    select case
        when kl_internal.is_plain(
            regexp_replace(p_text collate "C", '(https?://)[^/?#\s"]+@', '\1', 'gi')
        ) then regexp_replace(
            p_text collate "C", '(https?://)[^/?#\s"]+@', '\1(sensitive value)@', 'gi'
        )
        else regexp_replace(
            p_text collate "C", '\S*https?://[^/?#\s"]+@\S*', '(sensitive value)', 'gi'
        )
    end;
$$;
