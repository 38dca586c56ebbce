package config

import (
	"cmp"
	"net"
	"strconv"
)

// Kubernetes configures how the API server is asked for the pods of a service.
type Kubernetes struct {
	Service   string
	Token     string // paths of files
	Namespace string
	Cert, Key string // "": none
	Insecure  bool   // do not verify the server's certificate
	First     int    // number of a StatefulSet's first pod

	scheme, host string
	port         int
	ca, oldCA    string
}

// URL returns the address of the API server.
func (k *Kubernetes) URL() string {
	return k.scheme + "://" + net.JoinHostPort(k.host, strconv.Itoa(k.port))
}

// CA returns the path of the authority's certificate.
func (k *Kubernetes) CA() string { return cmp.Or(k.ca, k.oldCA) }

// account is the folder in which Kubernetes puts a pod's credentials.
const account = "/var/run/secrets/kubernetes.io/serviceaccount/"

func kubernetes() []Setting {
	in := func(field func(*Kubernetes) *string) setter {
		return Text(func(c *Config) *string { return field(&c.Cluster.Pods) })
	}
	return []Setting{
		{Key: "cluster_formation.k8s.service_name", Default: "rabbitmq",
			Doc: "Kubernetes service whose pods are the nodes. `K8S_SERVICE_NAME` overrides it.",
			Set: in(func(k *Kubernetes) *string { return &k.Service })},
		{Key: "cluster_formation.k8s.ordinal_start", Default: "0",
			Doc: "Number of the StatefulSet's first pod (`spec.ordinals.start`), which creates the cluster.",
			Set: Number(0, 9999, func(c *Config) *int { return &c.Cluster.Pods.First })},
		{Key: "cluster_formation.k8s.scheme", Default: "https",
			Doc: "Scheme of the Kubernetes API server: `https` or `http`.",
			Set: ifKnown(OneOf(func(c *Config, v string) { c.Cluster.Pods.scheme = v }, "https", "http"))},
		{Key: "cluster_formation.k8s.host", Default: "kubernetes.default.svc.cluster.local",
			Doc: "Host of the API server.",
			Set: in(func(k *Kubernetes) *string { return &k.host })},
		{Key: "cluster_formation.k8s.port", Default: "443",
			Doc: "Port of the API server.",
			Set: ifKnown(Number(1, 65535, func(c *Config) *int { return &c.Cluster.Pods.port }))},
		{Key: "cluster_formation.k8s.token_path", Default: account + "token",
			Doc: "File with the token of the pod's service account. " +
				"The account's role must allow `get` on `endpoints`.",
			Set: in(func(k *Kubernetes) *string { return &k.Token })},
		{Key: "cluster_formation.k8s.namespace_path", Default: account + "namespace",
			Doc: "File with the namespace of the service.",
			Set: in(func(k *Kubernetes) *string { return &k.Namespace })},
		{Key: "cluster_formation.k8s.cert_path", Default: account + "ca.crt",
			Doc: "File with the certificate authority of the API server.",
			Set: in(func(k *Kubernetes) *string { return &k.oldCA })},
		{Key: "cluster_formation.k8s.tls.cacertfile",
			Doc: "Another name of `cluster_formation.k8s.cert_path`, which it overrides.",
			Set: in(func(k *Kubernetes) *string { return &k.ca })},
		{Key: "cluster_formation.k8s.tls.certfile",
			Doc: "Client certificate for the API server, if it requires one.",
			Set: in(func(k *Kubernetes) *string { return &k.Cert })},
		{Key: "cluster_formation.k8s.tls.keyfile",
			Doc: "Private key of the client certificate.",
			Set: in(func(k *Kubernetes) *string { return &k.Key })},
		{Key: "cluster_formation.k8s.tls.verify", Default: "verify_peer",
			Doc: "`verify_none`: do not verify the API server's certificate. " +
				"This exposes the token to attackers on the network.",
			Set: OneOf(func(c *Config, v string) { c.Cluster.Pods.Insecure = v == "verify_none" },
				"verify_peer", "verify_none")},
	}
}
