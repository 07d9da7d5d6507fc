-- The providers whose resource types were searched for writes to another object. For these, each
-- such type that was found either names that object in an argument (turns.sql), or has a row in
-- shared_parents.sql. Any other provider takes one turn as a whole.
--
-- The list is model-labelled. A *scan* is a search by script for the types that take a mutex, or
-- that write without a request to delete. It can miss a type, and does not show what the service
-- does with two requests at once. The comments say what was scanned, and what was read.
--
-- They were also scanned for types that read the clock, a file or a server while planning, which
-- pyengine/client/configuration/files/always_planned.py lists. So -changed may skip their blocks.
--
-- hashicorp/external and hashicorp/http need no row, because they have no resource types.
create or replace view kl.examined_providers as
select address.provider, examined.reaches_service, examined.source
from (values
    -- Only scanned: the API operations and mutexes that each type's functions reach.
    (array['hashicorp/aws'], true,
        'hashicorp/terraform-provider-aws v6.46.0, the call graph of the binary'),

    -- All types were scanned. The requests were read of those whose arguments leave a doubt.
    (array['hashicorp/azurerm'], true, 'hashicorp/terraform-provider-azurerm v4.74.0 and v5.2.0'),
    (array['hashicorp/consul'], true, 'hashicorp/terraform-provider-consul ad24a45d05'),
    (array['integrations/github', 'hashicorp/github'], true,
        'integrations/terraform-provider-github v6.13.0'),
    (array['hashicorp/google'], true, 'hashicorp/terraform-provider-google v7.45.0'),
    (array['hashicorp/google-beta'], true, 'hashicorp/terraform-provider-google-beta v7.45.0'),
    (array['grafana/grafana'], true, 'grafana/terraform-provider-grafana v4.45.1'),
    (array['hashicorp/kubernetes'], true, 'hashicorp/terraform-provider-kubernetes v3.2.1'),
    (array['hashicorp/vault'], true, 'hashicorp/terraform-provider-vault v5.11.0'),

    -- Helm's mutexes guard only local files and logins. Of the others, the functions that write
    -- grants, roles and objects were read. conda-forge installs them in the namespace hashicorp.
    (array['hashicorp/helm'], true, 'hashicorp/terraform-provider-helm ecffae0774'),
    (array['cyrilgdn/postgresql', 'hashicorp/postgresql'], true,
        'cyrilgdn/terraform-provider-postgresql ff936b9548'),
    (array['mastercard/restapi', 'hashicorp/restapi'], true,
        'Mastercard/terraform-provider-restapi 88f3f9bde8'),

    -- Scanned for uses of the network, of files and of other programs. Their resources only
    -- compute values, or write a file of their own.
    (array['builtin/terraform'], false, 'hashicorp/terraform 883c7221ee'),
    (array['hashicorp/archive'], false, 'hashicorp/terraform-provider-archive 5be167b1e0'),
    (array['hashicorp/cloudinit'], false, 'hashicorp/terraform-provider-cloudinit bf4ace4bfe'),
    (array['hashicorp/local'], false, 'hashicorp/terraform-provider-local d480f231e2'),
    (array['hashicorp/null'], false, 'hashicorp/terraform-provider-null 620826048c'),
    (array['hashicorp/random'], false, 'hashicorp/terraform-provider-random ad788e233b'),
    (array['hashicorp/time'], false, 'hashicorp/terraform-provider-time 16bc819eb9'),
    (array['hashicorp/tls'], false, 'hashicorp/terraform-provider-tls d72d90e1b4')
) as examined (providers, reaches_service, source)
cross join unnest(examined.providers) as address (provider);

comment on view kl.examined_providers is
'The providers that were examined for resource types that rewrite another object, or that read the
clock, a file or a server while planning.

Applies that use any other provider take turns for that whole provider, and kl plan -changed skips
none of its blocks. provider is the source address in lower case, without the registry''s host.
If reaches_service is false, the provider''s objects take no turn. source is the repository, with
the release or commit that was examined. The list is model-labelled: most types were only scanned by
a script, which can miss one.';
