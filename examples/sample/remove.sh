#!/usr/bin/env bash
# Delete the sample's states from the embedded database, with their history (`make remove-sample`).
# They are recognized by their origin, so a user's own state below sample/ stays.
set -euo pipefail
unset KL_STATE_URL TF_HTTP_ADDRESS
origin="'s3://kilolock_sample/'"

# The sample has its whole history, so the gaps of other states do not matter.
names() { kl query -allow-incomplete -format csv "$1" | tail -n +2; }

# The newest state goes first, so that none is deleted before its readers.
states=$(names "
    select source.state_name
    from state_sources as source
    join state_versions as version using (state_id)
    where starts_with(source.origin, $origin)
    group by source.state_name
    order by min(version.created_at) desc")
for state in $states; do
    kl delete "$state" -yes >/dev/null
done

# This includes the states that the user has deleted, unless their names are in use again.
states=$(names "
    select state_name from events where kind = 'migrate' and starts_with(detail ->> 'origin', $origin)
    except
    select state_name from states
    order by state_name")
for state in $states; do
    kl prune "$state" -keep 0s -yes >/dev/null
done
echo "The database has no sample now."
