-- Which resources make our states large?
-- bytes: the length of the attributes as text, with secrets masked.
select
    r.state_name,
    r.address,
    r.deposed_key,
    r.type,
    r.bytes
from kl.resources as r
order by r.bytes desc, r.state_name, r.address
limit 50;
