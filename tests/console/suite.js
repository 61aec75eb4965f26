// All tests run in one process, so that they share a browser and a node.

import "./messages.js";
import "./transactions.js";
import "./topics.js";
import "./links.js";
import "./groups.js";
import "./schemas.js";
import "./produce.js";
import "./events.js";
import "./nodes.js";
import "./backup.js";
import "./frame.js";
import "./outages.js";
import "./rules.js";
import "./jobs.js";
import "./problems.js";
import "./commands.js";
import "./read-only.js";
import "./secured.js";
import "./sign-on.js";
