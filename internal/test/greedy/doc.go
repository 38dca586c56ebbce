// Package greedy tests a shared broker with a careless tenant. For each row of docs/reference/limits.md one user
// creates as much as it can, while a bystander in another vhost publishes with confirms.
//
// `make test` runs a short form: each case ends soon after the broker has logged its limit. `make greedy` runs each
// case for a minute, checks the resident memory, and prints a table with the bystander's latency.
package greedy
