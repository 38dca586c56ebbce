package main

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

func TestGeneratedCodeIsFresh(t *testing.T) {
	table, err1 := os.ReadFile("../spec/performatives.txt")
	have, err2 := os.ReadFile("../performatives_gen.go")
	want, err3 := generate(string(table))
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(have, want) {
		t.Error("performatives_gen.go is not what its table gives: run make generate")
	}
}
