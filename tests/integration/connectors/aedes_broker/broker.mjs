// aedes on 127.0.0.1, with its defaults. It forbids publishing to topics with "forbidden".
import { createServer } from "node:net";
import { Aedes } from "aedes";

const broker = await Aedes.createBroker();
broker.authorizePublish = (client, packet, done) =>
  done(packet.topic.includes("forbidden") ? new Error("forbidden") : null);
createServer(broker.handle).listen(Number(process.argv[2]), "127.0.0.1");
