// Package transfer moves definitions and messages into and out of a broker: import, export, backup and restore. The
// management API calls it, and for a backup or a restore mqctl directs the steps.
//
// An import turns a document into a broker.Draft, which validates each definition. A backup keeps snapshots on the
// leaders of the queues. A restore uploads logs under reserved numbers, and then defines their queues in one change. A
// log whose system queue exists already is merged instead (merge.go).
package transfer
