// Package admin has the calls of the management API that configure a broker: users, permissions, vhosts, limits,
// policies, parameters, shovels, federation links, and the import and export of definitions. internal/mgmt serves its
// Routes. The package stores nothing: internal/broker and internal/auth apply each change on all nodes.
package admin

import (
	"slices"

	"github.com/warrenmq/warren/internal/auth"
	"github.com/warrenmq/warren/internal/config"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// An API has what the handlers need besides the request.
type API struct {
	Users        *auth.Store
	VHostColumns []VHostColumn
	Links        Links
	LinkSettings func() config.Links // returns the current settings

	FixedOperatorPolicies bool // operator policies may be changed only through the control socket
}

// Routes returns the calls of this package.
func (api *API) Routes() []rest.Route {
	return slices.Concat(api.vhostRoutes(), api.userRoutes(), api.policyRoutes(), api.parameterRoutes())
}

func (api *API) vhostRoutes() []rest.Route {
	return []rest.Route{
		rest.Get("vhosts", rest.Management, api.listVHosts),
		rest.Get("vhosts/{vhost}", rest.Admin, api.getVHost, rest.OptionalVHost),
		rest.Put("vhosts/{vhost}", rest.Admin, putVHost, rest.OptionalVHost),
		rest.Delete("vhosts/{vhost}", rest.Admin, deleteVHost, rest.OptionalVHost),
		rest.Post("vhosts/{vhost}/start/{node}", rest.Admin, rest.OnNode(startVHost), rest.OptionalVHost),
		rest.Post("vhosts/{vhost}/deletion/protection", rest.Admin, protectVHost(true), rest.OptionalVHost),
		rest.Delete("vhosts/{vhost}/deletion/protection", rest.Admin, protectVHost(false), rest.OptionalVHost),
		rest.Get("vhosts/{vhost}/permissions", rest.Admin, api.listPermissions, rest.OptionalVHost),
		rest.Get("vhosts/{vhost}/topic-permissions", rest.Admin, api.listTopicPermissions, rest.OptionalVHost),

		rest.Get("vhost-limits", rest.Management, listVHostLimits),
		rest.Get("vhost-limits/{vhost}", rest.VHostViewer, listVHostLimits),
		rest.Put("vhost-limits/{vhost}/{name}", rest.Admin, putVHostLimit, rest.OptionalVHost),
		rest.Delete("vhost-limits/{vhost}/{name}", rest.Admin, deleteVHostLimit, rest.OptionalVHost),
		rest.Get("user-limits", rest.Management, api.listUserLimits),
		rest.Get("user-limits/{user}", rest.Management, api.listUserLimits),
		rest.Put("user-limits/{user}/{name}", rest.Admin, api.putUserLimit),
		rest.Delete("user-limits/{user}/{name}", rest.Admin, api.deleteUserLimit),

		rest.Get("definitions", rest.Admin, exportDefinitions, rest.Audited|rest.QueryLogin),
		rest.Post("definitions", rest.Admin, importDefinitions, rest.QueryLogin),
		rest.Get("definitions/{vhost}", rest.Admin, exportDefinitions, rest.Audited|rest.QueryLogin|rest.OptionalVHost),
		rest.Post("definitions/{vhost}", rest.Admin, importDefinitions, rest.QueryLogin|rest.OptionalVHost),
		rest.Get("all-configuration", rest.Admin, exportDefinitions, rest.Audited|rest.QueryLogin),
		rest.Post("all-configuration", rest.Admin, importDefinitions, rest.QueryLogin),
	}
}

func (api *API) userRoutes() []rest.Route {
	return []rest.Route{
		rest.Get("users", rest.Admin, api.listUsers),
		rest.Get("users/without-permissions", rest.Admin, api.listUsersWithoutPermissions),
		rest.Post("users/bulk-delete", rest.Admin, api.deleteUsers),
		rest.Get("users/{user}", rest.Admin, rest.WithETag(api.getUser)),
		rest.Put("users/{user}", rest.Admin, rest.IfMatch(api.getUser, api.putUser)),
		rest.Delete("users/{user}", rest.Admin, deleteUser),
		rest.Get("users/{user}/permissions", rest.Admin, api.listPermissions),
		rest.Get("users/{user}/topic-permissions", rest.Admin, api.listTopicPermissions),
		rest.Get("permissions", rest.Admin, api.listPermissions),
		rest.Get("permissions/{vhost}/{user}", rest.Admin, rest.WithETag(api.getPermission), rest.OptionalVHost),
		rest.Put("permissions/{vhost}/{user}", rest.Admin,
			rest.IfMatch(api.getPermission, api.putPermission), rest.OptionalVHost),
		rest.Delete("permissions/{vhost}/{user}", rest.Admin, api.deletePermission, rest.OptionalVHost),
		rest.Get("topic-permissions", rest.Admin, api.listTopicPermissions),
		rest.Get("topic-permissions/{vhost}/{user}", rest.Admin, api.listUserTopicPermissions, rest.OptionalVHost),
		rest.Put("topic-permissions/{vhost}/{user}", rest.Admin, api.putTopicPermission, rest.OptionalVHost),
		rest.Delete("topic-permissions/{vhost}/{user}", rest.Admin, api.deleteTopicPermissions, rest.OptionalVHost),
		rest.Get("topic-permissions/{vhost}/{user}/{exchange}", rest.Admin,
			api.listUserTopicPermissions, rest.OptionalVHost),
		rest.Delete("topic-permissions/{vhost}/{user}/{exchange}", rest.Admin,
			api.deleteTopicPermissions, rest.OptionalVHost),
		rest.Get("auth/hash_password/{password}", rest.Admin, hashPassword),

		rest.Get("warren/access-keys", rest.Admin, api.listAccessKeys),
		rest.Post("warren/access-keys", rest.Admin, api.addAccessKey),
		rest.Delete("warren/access-keys/{id}", rest.Admin, api.deleteAccessKey),
		rest.Post("warren/authenticate", rest.Admin, api.authenticate),
		rest.Post("warren/explain/access/{vhost}", rest.Admin, api.explainAccess),
	}
}

func (api *API) policyRoutes() []rest.Route {
	return []rest.Route{
		rest.Get("policies", rest.Management, listPolicies(false)),
		rest.Get("policies/{vhost}", rest.VHostReader, listPolicies(false)),
		rest.Get("policies/{vhost}/{name}", rest.Policymaker, rest.WithETag(getPolicy(false))),
		rest.Put("policies/{vhost}/{name}", rest.Policymaker, rest.IfMatch(getPolicy(false), putPolicy(false))),
		rest.Delete("policies/{vhost}/{name}", rest.Policymaker, deletePolicy(false)),
		rest.Get("operator-policies", rest.Management, listPolicies(true)),
		rest.Get("operator-policies/{vhost}", rest.VHostReader, listPolicies(true)),
		rest.Get("operator-policies/{vhost}/{name}", rest.Admin, rest.WithETag(getPolicy(true))),
		rest.Put("operator-policies/{vhost}/{name}", rest.Admin,
			api.unlessFixed(rest.IfMatch(getPolicy(true), putPolicy(true)))),
		rest.Delete("operator-policies/{vhost}/{name}", rest.Admin, api.unlessFixed(deletePolicy(true))),

		rest.Post("warren/preview/policies/{vhost}/{name}", rest.Policymaker, previewPolicy(false), rest.Unaudited),
		rest.Post("warren/preview/operator-policies/{vhost}/{name}", rest.Admin, previewPolicy(true), rest.Unaudited),
		rest.Get("warren/explain/queues/{vhost}/{queue}", rest.VHostReader, rest.WithQueue(explainQueue)),
		rest.Get("warren/explain/exchanges/{vhost}/{exchange}", rest.VHostReader, explainExchange),
	}
}

func (api *API) parameterRoutes() []rest.Route {
	return []rest.Route{
		rest.Get("parameters", rest.Policymaker, listParameters),
		rest.Get("parameters/{component}", rest.Policymaker, listParameters),
		rest.Get("parameters/{component}/{vhost}", rest.Policymaker, listParameters),
		rest.Get("parameters/{component}/{vhost}/{name}", rest.Policymaker, rest.WithETag(getParameter)),
		rest.Put("parameters/{component}/{vhost}/{name}", rest.Policymaker,
			api.prefetchPermissions(rest.IfMatch(getParameter, api.putParameter))),
		rest.Delete("parameters/{component}/{vhost}/{name}", rest.Policymaker, deleteParameter),
		rest.Get("global-parameters", rest.Policymaker, listGlobalParameters),
		rest.Get("global-parameters/{name}", rest.Policymaker, rest.WithETag(getGlobalParameter)),
		rest.Put("global-parameters/{name}", rest.Policymaker, rest.IfMatch(getGlobalParameter, putGlobalParameter)),
		rest.Delete("global-parameters/{name}", rest.Policymaker, deleteGlobalParameter),
		rest.Get("cluster-name", rest.Management, getClusterName),
		rest.Put("cluster-name", rest.Admin, putClusterName),

		rest.Get("federation-links", rest.Monitor, api.listFederationLinks(false)),
		rest.Get("federation-links/state/down", rest.Monitor, api.listFederationLinks(true)),
		rest.Get("federation-links/{vhost}", rest.Monitor, api.listFederationLinks(false)),
		rest.Get("federation-links/{vhost}/state/down", rest.Monitor, api.listFederationLinks(true)),
		rest.Delete("federation-links/vhost/{vhost}/{id}/{node}/restart", rest.Policymaker,
			rest.OnNode(api.restartFederationLink)),
		rest.Get("shovels", rest.Monitor, api.listShovels),
		rest.Get("shovels/{vhost}", rest.Monitor, api.listShovels),
		rest.Get("shovels/vhost/{vhost}/{name}", rest.Policymaker, getShovel),
		rest.Delete("shovels/vhost/{vhost}/{name}", rest.Policymaker, deleteShovel),
		rest.Delete("shovels/vhost/{vhost}/{name}/restart", rest.Policymaker, rest.OnAnyNode(api.restartShovel)),
		rest.Post("warren/check/{component}/{vhost}", rest.Policymaker, api.checkLink, rest.Unaudited),
	}
}
