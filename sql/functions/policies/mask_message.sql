-- A policy sees a plan without the masks that are only guesses (masking/mask_plans.sql). But what
-- it returns goes to logs and pull requests, so those masks are applied to its messages and errors.
create or replace function kl.mask_message(p_text text, p_secrets jsonb)
returns text
language plpgsql stable security definer
set search_path = pg_catalog, pg_temp
as $$
declare
    v_secret  text;
    v_pattern text;
begin
    for v_secret in
        select secret.text
        from jsonb_array_elements_text(p_secrets) as secret (text)
        where strpos(lower(p_text), lower(secret.text)) > 0
        group by secret.text
        order by length(secret.text) desc
    loop
        -- Mark each place with a control character, so that no later secret matches inside a mask.
        if length(v_secret) > 200 then  -- too long for a pattern
            p_text := replace(p_text, v_secret, e'\x01');
        else
            v_pattern := regexp_replace(v_secret, '[!-/:-@[-^`{-~]', '\\\&', 'g');
            if length(v_secret) < 8 then  -- it may also be a part of harmless words
                v_pattern := format('(?<![[:alnum:]])%s(?![[:alnum:]])', v_pattern);
            end if;
            p_text := regexp_replace(p_text, v_pattern, e'\x01', 'gi');
        end if;
    end loop;
    return kl_internal.plain_text(replace(left(p_text, 2000), e'\x01', '(sensitive value)'));
end;
$$;

comment on function kl.mask_message(text, jsonb) is
'Mask a text that a policy has computed from a plan, for kl.run_policy.

p_secrets is an array of the plan''s likely secrets. Words that are not plain are hidden too. Only
the start of a long text is returned.
Tags: analysts, direct.';
