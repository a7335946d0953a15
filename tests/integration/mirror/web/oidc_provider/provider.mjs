// Usage: node provider.mjs REDIRECT_ADDRESS. It prints its issuer, and takes any name and password.
import { createServer } from "node:http";
import Provider from "oidc-provider";

const server = createServer().listen(0, "127.0.0.1", () => {
  const issuer = `http://localhost:${server.address().port}`; // another site than 127.0.0.1
  const provider = new Provider(issuer, {
    clients: [{ client_id: "mirror", client_secret: "a+b c%", redirect_uris: [process.argv[2]] }],
    claims: { email: ["email", "email_verified"], profile: ["groups"] },
    pkce: { required: () => true },
    findAccount: (_context, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: `${sub}@utility.example`, email_verified: true, groups: ["crew"] }),
    }),
  });
  // Its own pages would load a font from the internet, and miss their icon.
  provider.use(async (context, next) => {
    if (context.path === "/favicon.ico") {
      context.status = 204;
      return;
    }
    await next();
    if (typeof context.body === "string") {
      context.body = context.body.replace(/@import url\(.*?\);/g, "");
    }
  });
  server.on("request", provider.callback());
  console.log(`issuer ${issuer}`);
});
