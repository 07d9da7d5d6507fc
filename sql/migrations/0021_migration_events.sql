-- kl migrate looks up the last import of each state.
create index events_migrate_idx on kl_internal.events (state_id, id) where kind = 'migrate';

-- The location that kl migrate imported a state from. Its readers may still name that location.
alter table kl_internal.states add column origin text;

create index states_origin_idx on kl_internal.states using hash (origin);

update kl_internal.states as s
set origin = e.detail ->> 'origin'
from (
    select distinct on (e.state_id) e.state_id, e.detail
    from kl_internal.events as e
    where e.kind = 'migrate'
    order by e.state_id, e.id desc
) as e
where e.state_id = s.id;
