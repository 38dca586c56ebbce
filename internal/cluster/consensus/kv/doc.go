// Package kv is the durable key-value store under the log of definitions: a Badger database, with the checks that
// Badger lacks.
//
// Model: Write applies changes in order and returns when they are on disk. Values may have any size. The package does
// not interpret keys or values.
//
// A damaged store is rejected as a whole, with a DamageError that gives its location and the possible remedies. Every
// block and every record has a checksum, and a witness file detects the loss of the newest commits. Reasons and
// figures: docs/decisions/0001-definitions-in-badger.md.
package kv
