package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/warrenmq/warren/internal/config/erlang"
)

// The files rabbitmq.config and advanced.config contain Erlang terms: [{application, [{name, value}]}]. Each {name,
// value} is converted to the equivalent lines of a rabbitmq.conf. As in RabbitMQ, the term replaces all of the lines
// for that setting.

// renamed maps paths of applications and settings to their different names in a rabbitmq.conf. The first match applies.
var renamed = sync.OnceValue(func() (out [][2]string) {
	for line := range strings.Lines(`
rabbit.tcp_listeners listeners.tcp
rabbit.ssl_listeners listeners.ssl
rabbit.num_tcp_acceptors num_acceptors.tcp
rabbit.num_ssl_acceptors num_acceptors.ssl
rabbit.writer_gc_threshold socket_writer.gc_threshold
rabbit.definitions.local_path definitions.local.path
rabbit.definitions.url definitions.https.url
rabbit.definitions.ssl_options definitions.tls
rabbit.definitions.hashing_algorithm definitions.hashing.algorithm
rabbit.khepri_default_timeout metadata_store.khepri.default_timeout
rabbit.cluster_nodes cluster_formation.classic_config.nodes
rabbit.cluster_formation.peer_discovery_dns cluster_formation.dns
rabbit.cluster_formation.peer_discovery_k8s.ssl_options cluster_formation.k8s.tls
rabbit.cluster_formation.peer_discovery_k8s.k8s_scheme cluster_formation.k8s.scheme
rabbit.cluster_formation.peer_discovery_k8s.k8s_host cluster_formation.k8s.host
rabbit.cluster_formation.peer_discovery_k8s.k8s_port cluster_formation.k8s.port
rabbit.cluster_formation.peer_discovery_k8s.k8s_service_name cluster_formation.k8s.service_name
rabbit.cluster_formation.peer_discovery_k8s.k8s_token_path cluster_formation.k8s.token_path
rabbit.cluster_formation.peer_discovery_k8s.k8s_cert_path cluster_formation.k8s.cert_path
rabbit.cluster_formation.peer_discovery_k8s.k8s_namespace_path cluster_formation.k8s.namespace_path
rabbit.cluster_formation.peer_discovery_k8s.k8s_address_type cluster_formation.k8s.address_type
rabbit.cluster_formation.peer_discovery_k8s.k8s_hostname_suffix cluster_formation.k8s.hostname_suffix
rabbit.msg_store_shutdown_timeout message_store_shutdown_timeout
rabbit.product_name product.name
rabbit.product_version product.version
rabbit.permit_deprecated_features deprecated_features.permit
rabbit.classic_queue_default_version classic_queue.default_version
rabbit.log_root log.dir
rabbit.log.console.enabled log.console
rabbit.log.exchange.enabled log.exchange
rabbit.log.file.file log.file
rabbit.log.file.date log.file.rotation.date
rabbit.log.file.compress log.file.rotation.compress
rabbit.log.file.size log.file.rotation.size
rabbit.log.file.count log.file.rotation.count
rabbit.log.categories log
rabbitmq_management.tcp_config.cowboy_opts management.listener.server
rabbitmq_management.ssl_config.cowboy_opts management.listener.server
rabbitmq_management.listener.cowboy_opts management.listener.server
rabbitmq_management.tcp_config management.tcp
rabbitmq_management.ssl_config management.ssl
rabbitmq_management.cors_allow_origins management.cors.allow_origins
rabbitmq_management.cors_max_age management.cors.max_age
rabbitmq_management.max_http_body_size management.http.max_body_size
rabbitmq_management.disable_management_stats management.disable_stats
rabbitmq_management.management_db_cache_multiplier management.db_cache_multiplier
rabbitmq_management.content_security_policy management.csp.policy
rabbitmq_management.strict_transport_security management.hsts.policy
rabbitmq_management management
rabbitmq_management_agent management_agent
rabbitmq_prometheus.tcp_config prometheus.tcp
rabbitmq_prometheus.ssl_config.ssl_opts prometheus.ssl
rabbitmq_prometheus.ssl_config prometheus.ssl
rabbitmq_prometheus prometheus
rabbitmq_event_exchange event_exchange
rabbitmq_shovel.shovels warren.shovel
rabbitmq_amqp1_0 amqp1_0
rabbitmq_auth_backend_ldap.pool_size auth_ldap.connection_pool_size
rabbitmq_auth_backend_ldap.tag_queries auth_ldap.queries.tags
rabbitmq_auth_backend_ldap.vhost_access_query auth_ldap.queries.vhost_access
rabbitmq_auth_backend_ldap.resource_access_query auth_ldap.queries.resource_access
rabbitmq_auth_backend_ldap.topic_access_query auth_ldap.queries.topic_access
rabbitmq_auth_backend_ldap auth_ldap
rabbitmq_auth_backend_http auth_http
rabbitmq_auth_backend_oauth2.key_config.signing_keys auth_oauth2.signing_keys
rabbitmq_auth_backend_oauth2.key_config.default_key auth_oauth2.default_key
rabbitmq_auth_backend_oauth2.key_config.jwks_url auth_oauth2.jwks_url
rabbitmq_auth_backend_oauth2.key_config.algorithms auth_oauth2.algorithms
rabbitmq_auth_backend_oauth2.key_config auth_oauth2.https
rabbitmq_auth_backend_oauth2 auth_oauth2
rabbitmq_auth_backend_cache auth_cache
rabbitmq_trust_store trust_store
rabbitmq_tracing tracing
rabbitmq_aws aws
kernel.net_ticktime net_ticktime
kernel erlang.kernel
stdlib erlang.stdlib
mnesia erlang.mnesia
ssl erlang.ssl
sasl erlang.sasl
lager erlang.lager
os_mon erlang.os_mon
ra raft
aten raft
syslog log.syslog
sysmon_handler sysmon_handler`) {
		if f := strings.Fields(line); len(f) == 2 {
			out = append(out, [2]string{f[0], f[1]})
		}
	}
	for _, p := range PortSets()[1:] { // AMQP is the application rabbit
		out = append(out, plugin(p.Name, "tcp_listeners", "listeners.tcp", "ssl_listeners", "listeners.ssl")...)
	}
	for _, p := range WebProtocols() {
		out = append(out, plugin(p.Prefix, "tcp_config", "tcp", "ssl_config", "ssl", "cowboy_ws_opts", "ws_opts")...)
	}
	return out
})

// plugin returns the entries of renamed for the plugin of a protocol. pairs has the names of its settings in terms,
// each followed by the name in a rabbitmq.conf.
func plugin(name string, pairs ...string) (out [][2]string) {
	pairs = append(pairs, "num_tcp_acceptors", "num_acceptors.tcp", "num_ssl_acceptors", "num_acceptors.ssl")
	for p := range slices.Chunk(pairs, 2) {
		out = append(out, [2]string{"rabbitmq_" + name + "." + p[0], name + "." + p[1]})
	}
	return append(out, [2]string{"rabbitmq_" + name, name})
}

// rotationNames maps the names of rotation settings in the log's categories.
var rotationNames = strings.NewReplacer(".rotate_on_date", ".rotation.date",
	".compress_on_rotate", ".rotation.compress",
	".max_no_bytes", ".rotation.size", ".max_no_files", ".rotation.count")

// confKey returns the key in a rabbitmq.conf for the path application.name.
func confKey(path string) string {
	for _, r := range renamed() {
		if rest, ok := strings.CutPrefix(path, r[0]); ok && (rest == "" || rest[0] == '.') {
			return r[1] + backendNames.Replace(rotationNames.Replace(rest))
		}
	}
	return strings.TrimPrefix(path, "rabbit.")
}

// isTerms reports whether a file contains Erlang terms, by RabbitMQ's rules.
func isTerms(path string) bool {
	if strings.HasSuffix(path, ".config") || strings.HasSuffix(path, ".conf") {
		return strings.HasSuffix(path, ".config")
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return false
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return false
	}
	_, err = erlang.ParseFile(string(text))
	return err == nil
}

// readTerms reads a file of terms, which takes precedence over the files before.
func (l *loader) readTerms(path string) {
	text, err := os.ReadFile(path)
	if err != nil {
		l.faults = append(l.faults, fmt.Errorf("open the settings: %w", err))
		return
	}
	l.readTermsText(path, string(text))
}

func (l *loader) readTermsText(path, text string) {
	all, err := erlang.ParseFile(text)
	if fault, ok := errors.AsType[*erlang.Error](err); ok {
		l.fault(fmt.Sprintf("%s:%d", path, fault.Line), errors.New(fault.Text))
		return
	}
	for _, application := range all.Items {
		name, settings, ok := pair(application)
		if !ok || settings.Kind != erlang.List {
			l.fault(fmt.Sprintf("%s:%d", path, application.Line), errors.New("expected {application, [{name, value}]}"))
			continue
		}
		for _, s := range settings.Items {
			if setting, value, ok := pair(s); ok {
				l.readTerm(fmt.Sprintf("%s:%d", path, s.Line), name+"."+setting, value)
			} else {
				l.fault(fmt.Sprintf("%s:%d", path, s.Line), errors.New("expected {name, value}"))
			}
		}
	}
}

// readArguments reads the settings among the arguments for Erlang, such as -rabbit heartbeat 20. They take precedence
// over files. The text is split into words as a shell would do.
func (l *loader) readArguments(env []string) {
	for _, name := range []string{
		"RABBITMQ_SERVER_ERL_ARGS", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS", "RABBITMQ_SERVER_START_ARGS",
	} {
		text, _ := variable(env, name)
		for _, a := range arguments(text) {
			if !strings.HasPrefix(a[0], "-rabbit") || len(a) < 3 {
				l.ignoreArgument(name, a)
				continue
			}
			path, term := a[0][1:]+"."+a[1], strings.Join(a[2:], " ")
			value, err := erlang.Parse(term)
			if err != nil && strings.HasPrefix(path, "rabbitmq_stream.advertised_") { // such as an IP address
				value, err = erlang.Term{Kind: erlang.String, Text: term}, nil
			}
			if err != nil {
				l.fault(name, fmt.Errorf("%s: %s is no Erlang term", path, term))
				continue
			}
			l.readTerm(name, path, value)
		}
	}
}

// ignoreArgument reports an argument for the Erlang runtime. An argument that protects the traffic between nodes causes
// a warning. The warning leaves out the value, which may be secret.
func (l *loader) ignoreArgument(where string, a []string) {
	switch {
	case a[0] == "-setcookie":
		l.ignore(where, a[0], "the secret of a cluster is warren.cluster_secret", false)
	case a[0] == "-proto_dist" || strings.HasPrefix(a[0], "-ssl_dist_opt"):
		l.ignore(where, a[0], "TLS between nodes is warren.cluster_tls", false)
	case slices.Contains(a, "inet_dist_use_interface"):
		l.ignore(where, "inet_dist_use_interface", otherPort, false)
	default:
		l.warn(where, strings.Join(a, " ")+" has no effect in Warren", true)
	}
}

// arguments splits a command line for Erlang into arguments, each of which begins with + or -.
func arguments(text string) (all [][]string) {
	for word := range strings.FieldsSeq(text) {
		if all == nil || word[0] == '+' || word[0] == '-' {
			all = append(all, nil)
		}
		last := &all[len(all)-1]
		*last = append(*last, word)
	}
	return all
}

// readTerm adds the lines for one {name, value}.
func (l *loader) readTerm(where, path string, value erlang.Term) {
	if path == keyConfig {
		for _, item := range value.Items {
			if name, value, ok := pair(item); ok {
				l.readTerm(where, path+"."+name, value)
			}
		}
		return
	}
	key := confKey(path)
	within := func(k string) bool { return k == key || strings.HasPrefix(k, key+".") }
	covers := func(s Setting) bool { return within(s.Key) || strings.HasPrefix(key, s.Key+".") }
	if !slices.ContainsFunc(l.table, covers) {
		if s, _ := l.find(key); s == nil {
			if reason, harmless := ignoreReason(key); reason != "" {
				l.ignore(where, path, reason, harmless)
			} else if strings.HasPrefix(key, "auth_ldap.") && strings.Contains(key, "quer") {
				l.fault(where, fmt.Errorf("unknown query %s", path)) // the query's default would allow everything
			} else {
				l.warn(where, "unknown setting "+path+" is ignored", false)
			}
			return
		}
	}
	l.given = slices.DeleteFunc(l.given, func(a Assignment) bool { return within(a.Key) })
	t := terms{where: where}
	t.add(path, value)
	l.given = append(l.given, t.out...)
	for _, path := range t.unsupported {
		if reason, harmless := ignoreReason(confKey(path)); reason != "" {
			l.ignore(where, path, reason, harmless)
		} else {
			l.warn(where, path+" is ignored: its value has no such form here", false)
		}
	}
}

// terms converts terms to lines.
type terms struct {
	where       string
	out         []Assignment
	unsupported []string // paths whose values have no equivalent
}

func (t *terms) line(key, value string) {
	t.out = append(t.out, Assignment{Where: t.where, Key: key, Value: value})
}

// add adds the lines for the value at path. The settings named here have a form of their own in Erlang terms.
func (t *terms) add(path string, v erlang.Term) {
	key := confKey(path)
	tag, value, tagged := pair(v)
	switch {
	case strings.HasSuffix(key, "listeners.tcp"), strings.HasSuffix(key, "listeners.ssl"),
		strings.HasSuffix(key, ".allow_origins"):
		t.addAddresses(key, v.Items)
	case strings.HasPrefix(key, "web_") && strings.HasSuffix(path, "_config") && len(v.Items) == 0:
		t.line(key+".listener", "none")
	case key == "loopback_users":
		t.addNames(key, "guest", v.Items)
	case key == "default_user_tags":
		t.addNames(key, "administrator", v.Items)
	case key == "default_permissions" && len(v.Items) == 3:
		for i, name := range []string{"configure", "write", "read"} {
			t.line(key+"."+name, v.Items[i].Text)
		}
	case key == "vm_memory_high_watermark", key == "disk_free_limit":
		t.addLimit(path, v)
	case key == "cluster_formation.classic_config.nodes" && v.Kind == erlang.Tuple && len(v.Items) == 2:
		t.line("cluster_formation.node_type", v.Items[1].Text)
		t.addPlain(path, v.Items[0])
	case key == "config_entry_decoder.passphrase" && tagged && tag == "file":
		t.line(key+".file", value.Text)
	case key == "warren.shovel":
		t.addShovels(key, v.Items)
	case key == "cluster_partition_handling" && v.Kind == erlang.Tuple && len(v.Items) > 0:
		t.addPlain(path, v.Items[0])
	case !t.addBackend(path, v):
		t.addPlain(path, v)
	}
}

// addAddresses adds a numbered list, in which {host, port} becomes host:port.
func (t *terms) addAddresses(key string, addresses []erlang.Term) {
	if len(addresses) == 0 {
		t.line(key, "none")
	}
	for i, a := range addresses {
		text := a.Text
		if a.Kind == erlang.Tuple && len(a.Items) == 2 {
			text = a.Items[0].Text + ":" + a.Items[1].Text
		}
		t.line(fmt.Sprint(key, ".", i+1), text)
	}
}

// addNames adds a set of names, which replaces the default name byDefault.
func (t *terms) addNames(key, byDefault string, names []erlang.Term) {
	t.line(key+"."+byDefault, "false")
	for _, name := range names {
		t.line(key+"."+name.Text, "true")
	}
}

// addLimit adds a limit on memory or disk space, which is absolute or relative.
func (t *terms) addLimit(path string, v erlang.Term) {
	key := confKey(path)
	switch tag, value, _ := pair(v); {
	case tag == "absolute":
		t.add(path+".absolute", value)
	case tag == "relative", tag == "mem_relative":
		t.add(path+".relative", value)
	case v.Kind == erlang.Float || key == "vm_memory_high_watermark" && v.Kind == erlang.Integer:
		t.line(key+".relative", v.Text)
	case v.Kind != erlang.Tuple:
		t.line(key+".absolute", v.Text)
	default:
		t.addPlain(path, v)
	}
}

func (t *terms) addShovels(key string, shovels []erlang.Term) {
	for _, s := range shovels {
		if name, settings, ok := pair(s); ok {
			text, _ := json.Marshal(shovelOf(settings)) // cannot fail: maps, lists and strings only
			t.line(key+"."+name, string(text))
		}
	}
}

// addPlain adds a value by its structure: each level of lists and maps becomes a word of the key.
func (t *terms) addPlain(path string, v erlang.Term) {
	key := confKey(path)
	tag, value, tagged := pair(v)
	switch {
	case tagged && tag == "encrypted":
		t.line(key, encryptedPrefix+value.Text)
	case v.Kind < erlang.Tuple:
		t.line(key, v.Text)
	case v.Kind == erlang.Tuple:
		t.unsupported = append(t.unsupported, path)
	case v.Kind == erlang.Map:
		for i := 0; i+1 < len(v.Items); i += 2 {
			t.add(path+"."+v.Items[i].Text, v.Items[i+1])
		}
	default:
		named := slices.ContainsFunc(v.Items, func(t erlang.Term) bool { _, _, ok := pair(t); return ok })
		for i, item := range v.Items {
			if name, value, ok := pair(item); ok {
				t.add(path+"."+name, value)
			} else if named && item.Kind == erlang.Atom { // short for {name, true}
				t.line(confKey(path+"."+item.Text), "true")
			} else {
				t.add(fmt.Sprint(path, ".", i+1), item)
			}
		}
	}
}

// pair splits {name, value}.
func pair(t erlang.Term) (name string, value erlang.Term, ok bool) {
	if t.Kind != erlang.Tuple || len(t.Items) != 2 || t.Items[0].Kind != erlang.Atom {
		return "", value, false
	}
	return t.Items[0].Text, t.Items[1], true
}
