// Package rest is the HTTP server of the management API. internal/mgmt gives it a table of routes and an Authenticator.
// The packages beside it write their handlers with its Request. It has no call of its own, and knows no password, key
// or cookie.
//
// A request passes these steps, and the first error ends it:
//
//	hide the credentials   Authenticator.HideCredentials
//	find the route         router.go      404, 405
//	check the origin       cors.go        403
//	log in                 Authenticator  401, 429
//	wait for a slot        admission.go   429
//	check the Access       access.go      401
//	look up the vhost      server.go      404
//	parse the query        server.go      400
//	call the Handler                      an error becomes a status in errors.go
//	write the audit log    audit.go       for each request that has got a slot
//
// So a handler runs only for a user who has the route's Access. The handler sees the user's session, but neither the
// header Authorization nor any cookie. Permissions for single queues and exchanges are checked by the broker, through
// Request.Access.
//
// In a cluster each node has its own clients, the messages of the queues that it leads, and its own statistics. A
// handler forwards its request to the other nodes (forward.go), and merges their responses (merge.go). A forwarded
// request runs in the name of the same user, and passes the same access check. A forwarded request is never forwarded
// again: its node answers only for itself.
package rest
