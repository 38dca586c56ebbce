// Package alteration has only tests. They alter, convert and rename a queue through the management API, while real
// clients use the queue and nodes are killed. "make alteration" runs the long form, and measures the pauses.
package alteration
