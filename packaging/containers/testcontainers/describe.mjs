// Prints as JSON what Testcontainers' Node module would ask of Docker. Connects to nothing.
// Arguments: the folder with node_modules, the image, default or kraft, the container's host name, the mapped port.
import Module from "node:module";

const [folder, image, mode, hostname, mappedPort] = process.argv.slice(2);
const require = Module.createRequire(`${folder}/`);
const core = (path) => require(`${folder}/node_modules/testcontainers/${path}`);

// The libraries of the core package, such as the Docker client, are not installed.
const { dependencies } = core("package.json");
const load = Module._load;
function library() {
  return () => {};
}
Module._load = (name, ...rest) => (name in dependencies ? library : load(name, ...rest));

const asked = {};
let created;
const docker = {
  info: { containerRuntime: { host: "localhost", hostIps: [] } },
  image: { pull() {} },
  container: {
    create(options) {
      created = options;
      return { id: hostname };
    },
    start() {},
    getById: (id) => ({ id }),
    inspect() {
      const ports = Object.keys(created.ExposedPorts).map((port) => [port, [{ HostIp: "", HostPort: mappedPort }]]);
      return {
        Config: { Hostname: hostname },
        State: {},
        NetworkSettings: { Ports: Object.fromEntries(ports), Networks: {} },
      };
    },
  },
};

const { KafkaContainer } = require("@testcontainers/kafka");
const { StartedGenericContainer } = core("build/generic-container/started-generic-container");
core("build/container-runtime/clients/client").getContainerRuntimeClient = () => docker;
// The last call counts: it follows the copying of the script.
core("build/wait-strategies/wait-for-container").waitForContainer = (_client, _container, strategy) => {
  if (typeof strategy.message !== "string") throw new Error(`unexpected ${strategy.constructor.name}`);
  asked.line = strategy.message.replace(/\W/g, "\\$&");
};
StartedGenericContainer.prototype.copyContentToContainer = ([file]) => {
  Object.assign(asked, { script: file.content, script_path: file.target, script_mode: file.mode });
};

const kafka = new KafkaContainer(image).withAutoCleanup(false);
await (mode === "kraft" ? kafka.withKraft() : kafka).start();
asked.env = kafka.environment;
asked.entrypoint = created.Entrypoint;
asked.command = created.Cmd;
asked.port = kafka.exposedPorts[0];
console.log(JSON.stringify(asked));
