// Command image builds Warren's container image, a replacement for RabbitMQ's. It is run by `make image`. It needs apt
// and dpkg, but no container engine, no root and no machine of the image's architecture. The base is made of the Debian
// packages listed in packages.lock. docs/guides/container.md describes how to use the image.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/sync/errgroup"

	"github.com/warrenmq/warren/tools/internal/release"
)

// architectures have the same names in Go, Debian and OCI.
var architectures = []string{"amd64", "arm64"}

func main() {
	root := flag.String("root", "..", "the `folder` of Warren's repository, where the other paths begin")
	only := flag.String("arch", "", "build for this `architecture` only")
	out := flag.String("o", "bin/image", "the image's `folder`, which is made anew")
	version := flag.String("version", "devel", "the `version` that the broker shows")
	revision := flag.String("revision", "", "the `commit` that it is built from")
	created := flag.Int64("created", 0, "when that was made, in `seconds` since 1970")
	cache := flag.String("cache", ".cache/image", "the `folder` that keeps Debian's packages")
	lock := flag.Bool("lock", false, "find Debian's present packages and write packages.lock, instead of an image")
	flag.Parse()

	err := os.Chdir(*root)
	if err == nil {
		err = os.MkdirAll(*cache, 0o755)
	}
	archs := architectures
	if *only != "" {
		archs = []string{*only}
	}
	switch {
	case err != nil:
	case *lock:
		err = writeLock(*cache)
	case !slices.Contains(architectures, archs[0]):
		err = fmt.Errorf("there is no image for %s, only for %v", archs[0], architectures)
	default:
		err = writeImage(*out, *cache, archs, *version, *revision, time.Unix(*created, 0).UTC())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

// writeImage builds the image and prints its path.
func writeImage(out, cache string, archs []string, version, revision string, created time.Time) error {
	packages, err := locked(cache)
	if err != nil {
		return err
	}
	work, err := os.MkdirTemp(filepath.Dir(filepath.Clean(out)), "image-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	images := make([]v1.Image, len(archs))
	var builds errgroup.Group
	for i, arch := range archs {
		builds.Go(func() (err error) {
			images[i], err = build(filepath.Join(work, arch), arch, packages[arch], version, revision, created)
			return err
		})
	}
	if err := builds.Wait(); err != nil {
		return err
	}
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for i, arch := range archs {
		index = mutate.AppendManifests(index, mutate.IndexAddendum{
			Add:        images[i],
			Descriptor: v1.Descriptor{Platform: &v1.Platform{OS: "linux", Architecture: arch}},
		})
	}

	whole := filepath.Join(work, "layout")
	path, err := layout.Write(whole, empty.Index)
	if err != nil {
		return err
	}
	// The first name is read by skopeo and podman, the second by `docker load`.
	name := layout.WithAnnotations(map[string]string{
		"org.opencontainers.image.ref.name": "latest",
		"io.containerd.image.name":          "docker.io/library/warren:latest",
	})
	if err := path.AppendIndex(index, name); err != nil {
		return err
	}
	if err := os.RemoveAll(out); err != nil {
		return err
	}
	if err := os.Rename(whole, out); err != nil {
		return err
	}
	out, err = filepath.Abs(out)
	if err != nil {
		return err
	}
	fmt.Println(out)
	return nil
}

// build makes the image for one architecture. It has two layers: Debian's files change only with packages.lock,
// Warren's with each version.
func build(work, arch string, packages []string, version, revision string, created time.Time) (v1.Image, error) {
	if err := os.MkdirAll(work, 0o755); err != nil {
		return nil, err
	}
	system, err := writeLayer(filepath.Join(work, "debian.tar.gz"), func(l *layer) error { return debian(l, packages) })
	if err != nil {
		return nil, err
	}
	platform := release.Platform{OS: "linux", Arch: arch}
	if err := platform.Compile(work, version); err != nil {
		return nil, err
	}
	own, err := writeLayer(filepath.Join(work, "warren.tar.gz"), func(l *layer) error {
		return warren(l, work, created)
	})
	if err != nil {
		return nil, err
	}

	img := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	img, err = mutate.Append(img,
		mutate.Addendum{Layer: system,
			History: v1.History{Created: v1.Time{Time: created}, CreatedBy: "Debian's packages"}},
		mutate.Addendum{Layer: own,
			History: v1.History{Created: v1.Time{Time: created}, CreatedBy: "Warren " + version}},
	)
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err != nil {
		return nil, err
	}
	config = config.DeepCopy()
	config.OS, config.Architecture, config.Created = "linux", arch, v1.Time{Time: created}
	config.Config = settings(version, revision, created)
	return mutate.ConfigFile(img, config)
}

// run includes the command's output in its error.
func run(c *exec.Cmd) error {
	said, err := c.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", filepath.Base(c.Path), err, bytes.TrimSpace(said))
	}
	return nil
}
