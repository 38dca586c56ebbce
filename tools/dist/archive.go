package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/warrenmq/warren/tools/internal/release"
)

// archive returns a compressed tar file with the files in one folder. The archive has no entries for folders: unpacked
// into /usr/local, such entries would change the owners and modes of the folders that exist there.
func (d distribution) archive(p release.Platform, files []file) artifact {
	folder := fmt.Sprintf("warren-%s-%s-%s", d.version, p.OS, p.Arch)
	write := func(w io.Writer) error {
		compressor, err := gzip.NewWriterLevel(w, d.gzipLevel)
		if err != nil {
			return err
		}
		archive := tar.NewWriter(compressor)
		for _, f := range files {
			header := &tar.Header{
				Typeflag: tar.TypeReg, Name: folder + "/" + f.name, Mode: int64(f.mode), Size: int64(len(f.data)),
				ModTime: d.created,
			}
			if f.link != "" {
				header.Typeflag, header.Linkname = tar.TypeSymlink, f.link
			}
			if err := archive.WriteHeader(header); err != nil {
				return err
			}
			if _, err := archive.Write(f.data); err != nil {
				return err
			}
		}
		return errors.Join(archive.Close(), compressor.Close())
	}
	return artifact{folder + ".tar.gz", write}
}
