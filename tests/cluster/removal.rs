//! Nodes leave a cluster, and topics get more or fewer replicas.
