"""What analysts usually ask of an estate, as queries on the states of dated_estate.py."""

from datetime import timedelta
from typing import Final

from tests.support.estates.dated_estate import NOW, STRANGER, DatedState

HALF_A_YEAR_AGO: Final = NOW - timedelta(days=180)
SERVER_ID: Final = DatedState(2).cloud_id("i", "app-2-0")
NETWORK: Final = DatedState(0)

QUESTIONS: Final = {
    "count by type": "select type, count(*) from inventory group by 1",
    "count by account": "select account, count(*) from inventory group by 1",
    "count by region": "select region, count(*) from inventory group by 1",
    "count by tag": "select tags ->> 'team', count(*) from inventory group by 1",
    "without a tag": "select state_name, address from inventory where not tags ? 'team'",
    "servers of one size": """
        select state_name, address from inventory
        where type = 'aws_instance' and attributes ->> 'instance_type' = 'm7g.xlarge'
    """,
    "servers with unencrypted volumes": """
        select attachment.attributes ->> 'instance_id', volume.resource_id
        from inventory as volume
        join inventory as attachment on attachment.attributes ->> 'volume_id' = volume.resource_id
        where volume.type = 'aws_ebs_volume' and attachment.type = 'aws_volume_attachment'
            and volume.attributes @> '{"encrypted": false}'
    """,
    "policies that allow everything": """
        select state_name, address from inventory
        where type = 'aws_iam_policy' and (attributes ->> 'policy')::jsonb
            @? '$.Statement[*] ? (@.Effect == "Allow" && @.Action[*] == "*")'
    """,
    "roles that trust a stranger": f"""
        select state_name, address from inventory
        where type = 'aws_iam_role' and attributes ->> 'assume_role_policy' like '%{STRANGER}%'
    """,
    "public SSH": """
        select state_name, address from inventory
        where type = 'aws_security_group'
            and attributes @> '{"ingress": [{"from_port": 22, "cidr_blocks": ["0.0.0.0/0"]}]}'
    """,
    "buckets without versioning": """
        select state_name, address from inventory as bucket
        where type = 'aws_s3_bucket' and not exists (
            select from inventory as versioning
            where versioning.type = 'aws_s3_bucket_versioning'
                and versioning.attributes ->> 'bucket' = bucket.attributes ->> 'bucket'
                and versioning.attributes #>> '{versioning_configuration,0,status}' = 'Enabled'
        )
    """,
    "unattached volumes": """
        select state_name, address from inventory as volume
        where type = 'aws_ebs_volume' and not exists (
            select from resource_references
            where used_state_id = volume.state_id and used_address = volume.address
        )
    """,
    "owner of an ID": f"""
        select state_name, address from inventory where resource_id = '{SERVER_ID}'
    """,
    "users of a VPC": f"""
        select distinct state_name, address from resource_references
        where used_state_name = '{NETWORK.name}' and used_type = 'aws_vpc'
    """,
    "Terraform versions": """
        select terraform_version, count(*) from states where not encrypted group by 1
    """,
    "failed checks": "select distinct state_name from check_results where status = 'fail'",
    "no recent apply": f"""
        select state_name from freshness where last_apply_at < '{HALF_A_YEAR_AGO}'
    """,
    "count at a date": f"select type, count(*) from inventory_at('{HALF_A_YEAR_AGO}') group by 1",
    "growth": f"""
        select days_ago, count(*)
        from generate_series(30, 720, 30) as days_ago
        join inventory_history on tstzrange(valid_from, valid_to)
            @> timestamptz '{NOW}' - days_ago * interval '24 hours'
        group by 1
    """,
    "changed this week": """
        select state_name, address, actor from resource_changes
        where created_at > now() - interval '7 days'
    """,
    "removed this week": """
        select state_name, address from resource_changes
        where action = 'removed' and created_at > now() - interval '7 days'
    """,
    "resized servers": f"""
        select state_name, address, edit ->> 'old', edit ->> 'new'
        from resource_changes, jsonb_array_elements(changes) as edit
        where type = 'aws_instance' and edit ->> 'path' = 'instance_type'
            and created_at > '{HALF_A_YEAR_AGO}'
    """,
    "who ever had an ID": f"""
        select distinct state_name, address from resource_changes where resource_id = '{SERVER_ID}'
    """,
}
