// Package routing has the calls of the management API about exchanges, bindings and super streams. The package also
// explains the route that a message would take, and draws a vhost's topology. internal/mgmt serves its Routes. The
// package publishes nothing: package messages does.
package routing

import (
	"github.com/warrenmq/warren/internal/link"
	"github.com/warrenmq/warren/internal/mgmt/rest"
)

// Links lists the links that run on this node, for the topology.
type Links interface {
	FederationLinks() []link.Status
	Shovels() []link.Status
}

// An API has what the handlers need besides the request.
type API struct{ Links Links }

// Routes returns the calls of this package.
func (api *API) Routes() []rest.Route {
	return []rest.Route{
		rest.Get("exchanges", rest.Management, listExchanges),
		rest.Get("exchanges/{vhost}", rest.VHostReader, listExchanges),
		rest.Get("exchanges/{vhost}/{exchange}", rest.VHostReader, getExchange),
		rest.Put("exchanges/{vhost}/{exchange}", rest.VHostUser, putExchange),
		rest.Delete("exchanges/{vhost}/{exchange}", rest.VHostUser, deleteExchange),
		rest.Delete("exchanges/{vhost}/{exchange}/contents", rest.VHostUser, rest.OnAllNodes(purgeExchange)),
		rest.Post("exchanges/{vhost}/{exchange}/route", rest.VHostReader, explainRoute, rest.Unaudited),
		rest.Get("exchanges/{vhost}/{exchange}/bindings/source", rest.VHostReader, listBindingsFrom),
		rest.Get("exchanges/{vhost}/{exchange}/bindings/destination", rest.VHostReader, listBindingsToExchange),

		rest.Get("stream/super-streams", rest.Management, listSuperStreams),
		rest.Get("stream/super-streams/{vhost}", rest.VHostReader, listSuperStreams),
		rest.Get("stream/super-streams/{vhost}/{name}", rest.VHostReader, rest.With(findSuperStream, getSuperStream)),
		rest.Put("stream/super-streams/{vhost}/{name}", rest.VHostUser, createSuperStream),
		rest.Delete("stream/super-streams/{vhost}/{name}", rest.VHostUser,
			rest.With(findSuperStream, deleteSuperStream)),

		rest.Get("topology/{vhost}", rest.VHostReader, api.getTopology, rest.Large),

		rest.Get("queues/{vhost}/{queue}/bindings", rest.VHostReader, listBindingsToQueue),

		rest.Get("bindings", rest.Management, listBindings),
		rest.Get("bindings/{vhost}", rest.VHostReader, listBindings),
		rest.Get("bindings/{vhost}/e/{source}/{kind}/{destination}", rest.VHostReader,
			rest.With(findBindingsBetween, writeBindings)),
		rest.Post("bindings/{vhost}/e/{source}/{kind}/{destination}", rest.VHostUser, bind),
		rest.Get("bindings/{vhost}/e/{source}/{kind}/{destination}/{props}", rest.VHostReader,
			rest.With(findBinding, getBinding)),
		rest.Delete("bindings/{vhost}/e/{source}/{kind}/{destination}/{props}", rest.VHostUser,
			rest.With(findBinding, unbind)),
	}
}
