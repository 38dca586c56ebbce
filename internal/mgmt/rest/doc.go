// Package rest is the HTTP server of the management API. internal/mgmt gives the server a table of routes and an
// Authenticator. The other packages of the API write their handlers with Request. Package rest has no call of its own,
// and knows no password, key or cookie.
//
// A request passes these steps, and the first error ends the request:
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
// header Authorization nor any cookie. The route's Access does not cover single queues and exchanges. For those
// permissions a handler must act through Request.Access, or call one of its May methods first.
//
// In a cluster each node has its own clients, the messages of the queues that it leads, and its own statistics. A
// handler forwards its request to the other nodes (forward.go), and merges their responses (merge.go). A forwarded
// request runs in the name of the same user, and passes the same access check. A forwarded request is never forwarded
// again: its node answers only for itself.
//
// Of a page of queues, only the rows on that page are transferred between the nodes.
package rest
