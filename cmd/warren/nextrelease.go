//go:build nextrelease

package main

import "github.com/warrenmq/warren/internal/broker"

func init() { broker.AddTestFeature() }
