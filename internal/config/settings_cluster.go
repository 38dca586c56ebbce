package config

import (
	"errors"
	"fmt"
	"math"
	"net"
	"strings"
)

// Roles of a node in its cluster.
const (
	DiskNode    = "disc"
	RAMNode     = "ram"
	WitnessNode = "witness"
)

// IsNodeType reports whether role is one of the roles.
func IsNodeType(role string) bool { return role == DiskNode || role == RAMNode || role == WitnessNode }

// Kinds of encryption between nodes. Without TLS the traffic can be read and changed in transit.
const (
	ClusterPlain     = "none"
	ClusterAutoTLS   = "auto"         // like ClusterSecretTLS, except with nodes that have no TLS
	ClusterSecretTLS = "secret"       // keys are derived from the secret
	ClusterFileTLS   = "certificates" // keys are those of Config.TLS
)

// Cluster configures the cluster that the node belongs to. Without a Secret the node is standalone, and the other
// fields are ignored.
type Cluster struct {
	Secret      string // shared by all nodes
	OtherSecret string // accepted too, while the secret is being replaced
	Listen      string // host:port for other nodes, TCP and UDP
	Address     string // host name or address at which others reach this node; "": detected
	TLS         string // ClusterPlain, ClusterAutoTLS, ClusterSecretTLS or ClusterFileTLS
	Role        string // DiskNode, RAMNode or WitnessNode; used when the node joins a cluster

	PauseMinority bool // without a majority the node closes its clients, and accepts none

	// Limits on the copying of existing messages to mirrors, in bytes per second; 0: none.
	SyncRateMax  int64
	SyncRateBusy int64 // while clients are busy

	Seeds []string // addresses where a new node looks for others, see cluster.Discover
	Size  int      // number of nodes that must have found each other before they form a new cluster

	Pods          Kubernetes // used instead of Seeds if ByKubernetes
	RetryInterval int        // between two attempts, in milliseconds
	RetryLimit    int        // number of attempts to reach Kubernetes, and of a pod to find others

	nodes []string // from classic_config
	dns   string
	kind  string
}

// ByDNS reports whether one host name resolves to all nodes.
func (c *Cluster) ByDNS() bool { return c.kind == byDNS }

// ByKubernetes reports whether the nodes are found through Kubernetes.
func (c *Cluster) ByKubernetes() bool { return c.kind == byKubernetes }

// Discovers reports whether the node searches for other nodes.
func (c *Cluster) Discovers() bool { return len(c.Seeds) > 0 || c.ByKubernetes() }

// Ways of finding other nodes.
const (
	byList       = "classic_config"
	byDNS        = "dns"
	byKubernetes = "k8s"
)

// ClusterPort is the default port for connections between nodes.
const ClusterPort = 25672

func clustering() []Setting {
	in := func(field func(*Cluster) *string) setter {
		return Text(func(c *Config) *string { return field(&c.Cluster) })
	}
	return []Setting{
		{Key: "warren.cluster_secret", Secret: true, Live: true,
			Doc: "Secret of the cluster: the same random text on all nodes, at least 16 characters. " +
				"If unset, the node is not clustered, and the other settings of this group have no effect.",
			Set: in(func(c *Cluster) *string { return &c.Secret })},
		{Key: "warren.cluster_other_secret", Secret: true, Live: true,
			Doc: "A second secret that other nodes may use, " +
				"for [replacing the secret](../guides/security.md#between-nodes) while the cluster runs.",
			Set: in(func(c *Cluster) *string { return &c.OtherSecret })},
		{Key: "warren.cluster_listen", Default: fmt.Sprint(":", ClusterPort),
			Doc: "Address for connections from other nodes, TCP and UDP.",
			Set: func(c *Config, _, value string) error {
				if _, _, err := net.SplitHostPort(value); err != nil {
					return fmt.Errorf("%q is not host:port", value)
				}
				c.Cluster.Listen = value
				return nil
			}},
		{Key: "warren.cluster_address",
			Doc: "Host name or address by which the other nodes reach this node. " +
				"Default: the address of `warren.cluster_listen`, or the machine's first address.",
			Set: in(func(c *Cluster) *string { return &c.Address })},
		{Key: "warren.cluster_tls", Default: ClusterAutoTLS,
			Doc: "TLS between nodes. `secret` needs no certificates. " +
				"`auto` is like `secret`, but uses no TLS with nodes that are set to `none`, the default of older " +
				"versions. `certificates` uses mutual TLS with the certificates of `ssl_options`, and must be set on " +
				"all nodes.",
			Set: OneOf(func(c *Config, v string) { c.Cluster.TLS = v },
				ClusterPlain, ClusterAutoTLS, ClusterSecretTLS, ClusterFileTLS)},
		{Key: "cluster_partition_handling", Default: "ignore",
			Doc: "What happens to the clients of a node that is cut off from the majority. " +
				"Such a node never sends confirms. `ignore`: clients stay connected and wait. " +
				"`pause_minority`: clients are disconnected within 5 seconds, and refused until the majority is " +
				"back. `autoheal` and `pause_if_all_down` act like `ignore`.",
			Set: setPartitionHandling},
		{Key: "mirroring_sync_max_throughput", Default: "0", Live: true,
			Doc: "Most bytes per second with which this node " +
				"[copies existing messages to mirrors](../guides/clustering.md#the-rate-of-a-resync). " +
				"The limit is for all queues together, in RabbitMQ for each queue. 0: no limit.",
			Set: Bytes(0, math.MaxInt64, func(c *Config) *int64 { return &c.Cluster.SyncRateMax })},
		{Key: "warren.mirroring_sync_busy_throughput", Default: "32MiB", Live: true,
			Doc: "Like `mirroring_sync_max_throughput`, but only while clients keep this node busy. 0: no limit.",
			Set: Bytes(0, math.MaxInt64, func(c *Config) *int64 { return &c.Cluster.SyncRateBusy })},
		{Key: "cluster_formation.peer_discovery_backend", Default: "classic_config",
			Doc: "How a new node finds the other nodes. `classic_config` uses a list. " +
				"`dns` uses a name with an address for each node. `k8s` uses the pods of a Kubernetes service. " +
				"RabbitMQ's names, `rabbit_peer_discovery_...`, are accepted too.",
			Set: setDiscovery},
		{Key: "cluster_formation.classic_config.nodes.$n",
			Doc: "Another node: its name, `rabbit@host`, or host:port. " +
				"If there is no cluster yet, the disk node whose address sorts first creates it.",
			Set: func(c *Config, _, value string) error {
				if _, host, ok := strings.Cut(value, "@"); ok {
					value = host
				}
				if value == "" {
					return errors.New("a node's name or address is wanted")
				}
				c.Cluster.nodes = append(c.Cluster.nodes, value)
				return nil
			}},
		{Key: "cluster_formation.dns.hostname",
			Doc: "DNS name with an address for each node, such as a headless Kubernetes service with " +
				"`publishNotReadyAddresses`. A name that starts with an underscore is looked up as SRV records.",
			Set: in(func(c *Cluster) *string { return &c.dns })},
		{Key: "cluster_formation.node_type", Default: DiskNode,
			Doc: "Type of a new node: `disc`, `ram` or `witness`. A `ram` node loses its messages when it stops. " +
				"A `witness` votes, but has no queues.",
			Set: OneOf(func(c *Config, v string) { c.Cluster.Role = strings.Replace(v, "disk", DiskNode, 1) },
				DiskNode, "disk", RAMNode, WitnessNode)},
		{Key: "cluster_formation.target_cluster_size_hint", Default: "1",
			Doc: "Number of nodes that must have found each other before they create a cluster. " +
				"With `k8s`, more than half of this number is enough.",
			Set: Number(1, 100, func(c *Config) *int { return &c.Cluster.Size })},
		{Key: "cluster_formation.discovery_retry_interval", Default: "1000",
			Doc: "Milliseconds between two searches for other nodes.",
			Set: Number(10, 3_600_000, func(c *Config) *int { return &c.Cluster.RetryInterval })},
		{Key: "cluster_formation.discovery_retry_limit", Default: "30",
			Doc: "Maximum number of searches for pods. " +
				"After that, a node exits if the API server has not listed the pods. " +
				"A node that is the only pod stops waiting for others.",
			Set: Number(1, 1_000_000, func(c *Config) *int { return &c.Cluster.RetryLimit })},
	}
}

func setPartitionHandling(c *Config, key, mode string) error {
	if mode == "autoheal" || mode == "pause_if_all_down" {
		c.Cluster.PauseMinority = false
		return noEffect{"a node without a majority confirms nothing, keeps its clients and recovers by itself"}
	}
	set := func(c *Config, mode string) { c.Cluster.PauseMinority = mode == "pause_minority" }
	return OneOf(set, "ignore", "pause_minority")(c, key, mode)
}

func setDiscovery(c *Config, _, backend string) error {
	switch strings.TrimPrefix(backend, "rabbit_peer_discovery_") {
	case "classic_config", "classic", "config":
		c.Cluster.kind = byList
	case "dns":
		c.Cluster.kind = byDNS
	case "k8s", "kubernetes":
		c.Cluster.kind = byKubernetes
	default:
		return ignoredValue{errors.New(noDiscovery)}
	}
	return nil
}

// seeds derives the addresses where the node looks for others.
func (c *Cluster) seeds() {
	c.Seeds = c.nodes
	switch c.kind {
	case byDNS:
		c.Seeds = nil
		if c.dns != "" {
			c.Seeds = []string{c.dns}
		}
	case byKubernetes:
		c.Seeds = nil
	}
}
