-- The providers whose resource types are known well enough for the rule of turns.sql. Any other
-- provider takes one turn as a whole, because nothing tells what its types rewrite.
create or replace view kl.examined_providers as
select address.provider, examined.reaches_service, examined.source
from (values
    (array['hashicorp/aws'], true, 'hashicorp/terraform-provider-aws'),
    (array['hashicorp/azurerm'], true, 'hashicorp/terraform-provider-azurerm'),
    (array['hashicorp/consul'], true, 'hashicorp/terraform-provider-consul'),
    (array['integrations/github', 'hashicorp/github'], true,
        'integrations/terraform-provider-github'),
    (array['hashicorp/google', 'hashicorp/google-beta'], true,
        'hashicorp/terraform-provider-google'),
    (array['grafana/grafana'], true, 'grafana/terraform-provider-grafana'),
    (array['hashicorp/helm'], true, 'hashicorp/terraform-provider-helm'),
    (array['hashicorp/kubernetes'], true, 'hashicorp/terraform-provider-kubernetes'),
    (array['cyrilgdn/postgresql', 'hashicorp/postgresql'], true,
        'cyrilgdn/terraform-provider-postgresql'),
    (array['mastercard/restapi', 'hashicorp/restapi'], true,
        'Mastercard/terraform-provider-restapi'),
    (array['hashicorp/vault'], true, 'hashicorp/terraform-provider-vault'),

    (array['builtin/terraform'], false, 'hashicorp/terraform'),
    (array['hashicorp/archive'], false, 'hashicorp/terraform-provider-archive'),
    (array['hashicorp/local'], false, 'hashicorp/terraform-provider-local'),
    (array['hashicorp/null'], false, 'hashicorp/terraform-provider-null'),
    (array['hashicorp/random'], false, 'hashicorp/terraform-provider-random'),
    (array['hashicorp/time'], false, 'hashicorp/terraform-provider-time'),
    (array['hashicorp/tls'], false, 'hashicorp/terraform-provider-tls')
) as examined (providers, reaches_service, source)
cross join unnest(examined.providers) as address (provider);

comment on view kl.examined_providers is
'The providers that were examined for resource types that rewrite another object.

Applies that use any other provider take turns for that whole provider. provider is the source
address in lower case, without the registry''s host. If reaches_service is false, the provider''s
objects take no turn. source is what was examined. The list is model-labelled.';
