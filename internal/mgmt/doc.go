// Package mgmt assembles the management API: HTTP with JSON under /api, compatible with RabbitMQ's management plugin,
// so that existing clients, scripts and dashboards work unchanged. Calls for which RabbitMQ has no HTTP API are under
// /api/warren. internal/node calls New, and passes its listeners to the server.
//
// The API has no data of its own. It reads and changes the data of internal/broker and internal/auth, with the
// permissions of the request's user. The packages below this one have one subject each:
//
//	rest        the server: routing, access checks, limits, errors, the audit log, requests to other nodes
//	login       authentication: passwords, tokens, session cookies, single sign-on
//	control     the control socket, which also works while the broker is stopped
//
//	admin       users, permissions, vhosts, limits, policies, parameters, shovels, federation, definitions
//	backups     the calls for mqctl backup and mqctl restore
//	clients     connections, channels, consumers, publishers of streams
//	diagnosis   what is wrong now, for mqctl doctor; internal/node passes its calls in Options.Routes
//	groups      consumer groups of all kinds, with their lag
//	messages    publish, get, browse, search, tail, purge, move, rewind; traces, transactions, stored offsets
//	operations  maintenance of a node or a cluster: drain, limits, logs, leaders, verification, quarantine
//	queues      queues, streams and subscriptions
//	routing     exchanges, bindings, super streams, route explanations, the topology
//	status      overview, nodes, health checks, security checks, features
//	topics      topics as a whole
//
//	view        writes JSON: columns, filters, sorting, pages
//	statistics  writes counters with their rates and samples
//	payload     decodes bodies of messages
//	graph       lays out the topology
//	ui          the web pages, which are a client of the API like any other
//	socket      opens the Unix socket
//	client      the client that mqctl uses
//
// Each package of the second group lists its calls in routes.go.
package mgmt
