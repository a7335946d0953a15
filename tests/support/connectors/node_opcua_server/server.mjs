// node-opcua on 127.0.0.1, without discovery. Arguments: PORT FOLDER MACHINES.
// Each machine has 100 variables, which all change each second: to 100 * tick + their number.
// v0 has no history, v1 one of two values, and the others one that lasts as long as this process.
// Each tick is first appended to FOLDER/record as "tick milliseconds". SIGUSR2 ends the ticks.
// If there is a file FOLDER/last, the ticks pause at the number that it holds.
import fs from "node:fs";
import * as opcua from "node-opcua";

const [port, folder, machines] = process.argv.slice(2);
const record = `${folder}/record`;
const lastFile = `${folder}/last`;
const certificates = (name) =>
  new opcua.OPCUACertificateManager({
    rootFolder: `${folder}/${name}`,
    automaticallyAcceptUnknownCertificate: true,
  });
const server = new opcua.OPCUAServer({
  port: Number(port),
  host: "127.0.0.1",
  hostname: "127.0.0.1",
  registerServerMethod: opcua.RegisterServerMethod.HIDDEN,
  serverCertificateManager: certificates("pki"),
  userCertificateManager: certificates("users"),
  securityModes: [opcua.MessageSecurityMode.SignAndEncrypt],
  allowAnonymous: false,
  userManager: { isValidUser: (name, password) => name === "line" && password === "sesame" },
  serverCapabilities: {
    minSupportedSampleRate: 0,
    operationLimits: { maxNodesPerHistoryReadData: 80, maxMonitoredItemsPerCall: 700 },
  },
});
await server.initialize();

let tick = fs.existsSync(record) ? fs.readFileSync(record, "utf8").split("\n").length - 1 : 0;
const space = server.engine.addressSpace;
if (tick) space.registerNamespace("urn:new"); // moves the plant's namespace to another index
const plant = space.registerNamespace("urn:plant");
const variables = [];
for (let machine = 0; machine < Number(machines); machine++) {
  const browseName = `machine-${machine}`;
  const componentOf = plant.addObject({ organizedBy: space.rootFolder.objects, browseName });
  for (let number = 0; number < 100; number++) {
    const variable = plant.addVariable({
      componentOf,
      browseName: `v${number}`,
      nodeId: `s=${browseName}.v${number}`,
      dataType: "Double",
      minimumSamplingInterval: 0,
    });
    if (number) space.installHistoricalDataNode(variable, { maxOnlineValues: number > 1 ? 1000 : 2 });
    variables.push([variable, number]);
  }
}

function change() {
  const time = new Date();
  fs.appendFileSync(record, `${tick} ${time.getTime()}\n`);
  for (const [variable, number] of variables) {
    const value = { dataType: opcua.DataType.Double, value: 100 * tick + number };
    variable.setValueFromSource(value, opcua.StatusCodes.Good, time);
  }
  tick++;
}
change();
const last = () => (fs.existsSync(lastFile) ? Number(fs.readFileSync(lastFile, "utf8")) : Infinity);
const ticks = setInterval(() => tick < last() && change(), 1000);
process.on("SIGUSR2", () => {
  clearInterval(ticks);
  console.log("still");
});
await server.start();
fs.writeFileSync(`${folder}/server.der`, server.getCertificate());
console.log("ready");
