// Package interop contains tests of other programs with Warren: AMQP client libraries of many languages, their tools,
// and operators' tools. `make interop` runs them.
//
// Each client has a folder in testdata/clients. It contains a manifest with the exact version of the library, and a
// program that gets the broker's URL and a prefix for names, and prints "ok <check>" or "FAIL <check>: <reason>" for
// each check. The program does not depend on Warren: it runs unchanged against RabbitMQ, whose behaviour it expects.
// The libraries are downloaded once, into a cache, by the tools of their languages. If the runtime for a language is
// missing, its tests are skipped with a message. The clients of the stream protocol take other arguments, and also go
// through a failover in a cluster: see testdata/clients/README.md.
//
// TestExamples runs the examples of README.md and docs/, with the libraries that those pages install.
//
// TestOutage takes the usual clients through faults of a cluster. Only `make outage` runs it.
//
// Environment variables:
//
//	WARREN_INTEROP_ADDR  host:port of the broker to test, instead of a new one built from ./cmd/warren
//	WARREN_INTEROP_API   host:port of that broker's management API; without it, tests that need the API are skipped
//	WARREN_CACHE         folder for libraries, instead of .cache/interop at the repository's root
//	WARREN_INSTALL=1     install missing Debian packages with apt-get (as root)
package interop
