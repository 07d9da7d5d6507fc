"""A resource `safe_door` with a secret in each kind of nesting that protocol 6 has.

Run with -m tests.provider_stub.safe.
"""

from tf import runner
from tf.gen import tfplugin_pb2 as pb

from tests.provider_stub.framework import Servicer
from tests.provider_stub.local import LocalProvider

NESTINGS = ("single", "list", "set", "map")
_FIELDS = [
    pb.Schema.Attribute(name="label", type=b'"string"', optional=True),
    pb.Schema.Attribute(name="pin", type=b'"string"', optional=True, sensitive=True),
]


class SafeServicer(Servicer):
    """Stores the configuration as it is."""

    def GetProviderSchema(self, _request, _context):
        block = pb.Schema.Block()
        for nesting in NESTINGS:
            fields = pb.Schema.Object(nesting=nesting.upper(), attributes=_FIELDS)
            block.attributes.add(name=nesting, nested_type=fields, optional=True)
            nested = pb.Schema.Block(attributes=_FIELDS)
            block.block_types.add(
                type_name=f"{nesting}_block", nesting=nesting.upper(), block=nested
            )
        return pb.GetProviderSchema.Response(
            provider=pb.Schema(block=pb.Schema.Block()),
            resource_schemas={"safe_door": pb.Schema(block=block)},
        )

    def ValidateResourceConfig(self, _request, _context):
        return pb.ValidateResourceConfig.Response()

    def UpgradeResourceState(self, request, _context):
        return pb.UpgradeResourceState.Response(upgraded_state={"json": request.raw_state.json})

    def ReadResource(self, request, _context):
        return pb.ReadResource.Response(new_state=request.current_state)

    def PlanResourceChange(self, request, _context):
        return pb.PlanResourceChange.Response(planned_state=request.proposed_new_state)

    def ApplyResourceChange(self, request, _context):
        return pb.ApplyResourceChange.Response(new_state=request.planned_state)


if __name__ == "__main__":
    runner.ProviderServicer = SafeServicer
    runner.run_provider(LocalProvider())
