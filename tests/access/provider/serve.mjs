// Usage: node serve.mjs PORT REDIRECT_URI CLIENT_SECRET. Every login name has an account.
import Provider from "oidc-provider"

const [port, redirect, secret] = process.argv.slice(2)
const provider = new Provider(`http://localhost:${port}`, {
  clients: [
    { client_id: "confidential", client_secret: secret, redirect_uris: [redirect] },
    { client_id: "public", token_endpoint_auth_method: "none", redirect_uris: [redirect] },
    {
      client_id: "signed",
      token_endpoint_auth_method: "none",
      redirect_uris: [redirect],
      userinfo_signed_response_alg: "RS256",
    },
  ],
  features: { jwtUserinfo: { enabled: true } },
  claims: { email: ["email", "email_verified"], profile: ["groups", "realm_access"] },
  findAccount: (_, name) => ({
    accountId: name,
    claims: () => ({
      sub: name,
      email: `${name}@example.com`,
      email_verified: true,
      groups: name === "ann" ? ["staff", "platform"] : ["staff"],
      realm_access: { roles: ["operator"] },
    }),
  }),
})
// Its login page would load a font from the internet.
provider.use(async (context, next) => {
  await next()
  context.set("Content-Security-Policy", "default-src 'self' 'unsafe-inline'")
})
provider.listen(port, "127.0.0.1")
