package mgmt

import (
	"log/slog"
	"maps"
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/auth/oauth"
	"github.com/warrenmq/warren/internal/broker"
	"github.com/warrenmq/warren/internal/broker/transfer"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/admin"
	"github.com/warrenmq/warren/internal/mgmt/backups"
	"github.com/warrenmq/warren/internal/mgmt/clients"
	"github.com/warrenmq/warren/internal/mgmt/control"
	"github.com/warrenmq/warren/internal/mgmt/groups"
	"github.com/warrenmq/warren/internal/mgmt/login"
	"github.com/warrenmq/warren/internal/mgmt/messages"
	"github.com/warrenmq/warren/internal/mgmt/operations"
	"github.com/warrenmq/warren/internal/mgmt/payload"
	"github.com/warrenmq/warren/internal/mgmt/queues"
	"github.com/warrenmq/warren/internal/mgmt/rest"
	"github.com/warrenmq/warren/internal/mgmt/routing"
	"github.com/warrenmq/warren/internal/mgmt/status"
	"github.com/warrenmq/warren/internal/mgmt/topics"
	"github.com/warrenmq/warren/internal/store/scrub"
)

// A Host is the node that serves the API. Each package of the API gets only its own part of the Host.
type Host interface {
	Settings() *config.Config // the current settings
	rest.Host
	admin.Links
	operations.Host
	status.Host
}

// Options are the parameters of New.
type Options struct {
	Broker         *broker.Broker
	Users          *auth.Store
	Log            *slog.Logger
	Host           Host
	API            config.API
	SchemaRegistry config.SchemaRegistry
	Scrubber       *scrub.Scrubber
	SSO            []*oauth.Client // nil: there is no single sign-on
	Extensions     []Extension

	Node          string // this node's name
	Version       string // of the compatible RabbitMQ
	WarrenVersion string
}

// An Extension is what a protocol, or another part of the node, adds to the API. Each field is optional.
type Extension struct {
	Routes       func(*messages.API) []rest.Route // the calls may show messages through that API
	VHostColumns []admin.VHostColumn
	Groups       []groups.Kind
	Mergers      map[string]transfer.Merger // for restores, by the kind of log
}

// GroupKinds returns all kinds of groups.
func GroupKinds(extensions []Extension) []groups.Kind {
	kinds := slices.Clone(groups.Builtin)
	for _, x := range extensions {
		kinds = append(kinds, x.Groups...)
	}
	return kinds
}

// New returns a server with all calls of the API, and without listeners.
func New(opt Options) *rest.Server {
	logins := login.New(login.Options{Users: opt.Users, Log: opt.Log, API: opt.API, SSO: opt.SSO})
	static := &staticFiles{prefix: opt.API.PathPrefix}
	return rest.New(rest.Options{
		Broker:        opt.Broker,
		Log:           opt.Log,
		Host:          opt.Host,
		API:           opt.API,
		Node:          opt.Node,
		Authenticator: logins,
		Routes:        slices.Concat(logins.Routes(), routes(opt)),
		Static:        static.serve,
	})
}

// routes returns the calls of all packages but login, and of the extensions.
func routes(opt Options) []rest.Route {
	adminAPI := &admin.API{
		Users:                 opt.Users,
		Links:                 opt.Host,
		LinkSettings:          func() config.Links { return opt.Host.Settings().Links },
		FixedOperatorPolicies: opt.API.FixedOperatorPolicies,
	}
	backupsAPI := &backups.API{WarrenVersion: opt.WarrenVersion, Mergers: map[string]transfer.Merger{}}
	operationsAPI := &operations.API{Host: opt.Host, Users: opt.Users, Scrubber: opt.Scrubber}
	routingAPI := &routing.API{Links: opt.Host}
	statusAPI := &status.API{
		Host:                  opt.Host,
		Users:                 opt.Users,
		Settings:              func() *config.Config { return withoutClusterSecrets(*opt.Host.Settings()) },
		Version:               opt.Version,
		WarrenVersion:         opt.WarrenVersion,
		FixedOperatorPolicies: opt.API.FixedOperatorPolicies,
	}
	groupsAPI := &groups.API{Kinds: GroupKinds(opt.Extensions)}
	messagesAPI := &messages.API{Groups: groupsAPI, Decoder: payload.New(opt.SchemaRegistry)}
	var further []rest.Route
	for _, x := range opt.Extensions {
		if x.Routes != nil {
			further = append(further, x.Routes(messagesAPI)...)
		}
		adminAPI.VHostColumns = append(adminAPI.VHostColumns, x.VHostColumns...)
		maps.Copy(backupsAPI.Mergers, x.Mergers)
	}
	return slices.Concat(adminAPI.Routes(), backupsAPI.Routes(), clients.Routes(), control.Routes(), groupsAPI.Routes(),
		messagesAPI.Routes(), operationsAPI.Routes(), queues.Routes(), routingAPI.Routes(), statusAPI.Routes(),
		topics.Routes(), further)
}

// withoutClusterSecrets masks the secrets from which auth.Keyring derives its keys. A secret that is not set stays
// empty.
func withoutClusterSecrets(cfg config.Config) *config.Config {
	for _, secret := range []*string{&cfg.Cluster.Secret, &cfg.Cluster.OtherSecret} {
		if *secret != "" {
			*secret = "********"
		}
	}
	return &cfg
}
