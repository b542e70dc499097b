package schema

import (
	"context"
	"fmt"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/miracledb/miracledb/internal/errs"
)

// This file reads Protobuf schemas as earlier releases did, for ParseReleased. Stored records depend on its results and its errors, so
// they must not change.

func (s *Schema) readReleasedProtobuf() (err error) {
	sources := map[string]string{}
	if err := importProtobuf(sources, s.Imports, 0); err != nil {
		return err
	}
	if raw, ok := descriptor(s.Text); ok {
		text, err := print(raw, sources)
		if err != nil {
			return err
		}
		s.Text = strings.TrimSpace(text)
	}
	s.File, err = compile(s.Text, sources)
	return err
}

// compile reads Protobuf source; what it imports is in sources or is of Protobuf itself.
func compile(text string, sources map[string]string) (protoreflect.FileDescriptor, error) {
	all := map[string]string{mainFile: text}
	for path, source := range sources {
		all[path] = source
	}
	c := protocompile.Compiler{MaxParallelism: 1, Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{
		Accessor: protocompile.SourceAccessorFromMap(all)})}
	files, err := c.Compile(context.Background(), mainFile)
	if err != nil {
		return nil, errs.New(errs.Invalid, "invalid Protobuf schema: %s", strings.TrimPrefix(err.Error(), mainFile+":"))
	}
	return files[0], nil
}

func importProtobuf(sources map[string]string, imports []Import, depth int) error {
	for _, im := range imports {
		if im.Schema.Type != Protobuf {
			return errs.New(errs.Invalid, "reference %q is not a Protobuf schema", im.Name)
		}
		if _, done := sources[im.Name]; done {
			continue
		}
		sources[im.Name] = im.Schema.Text
		if err := importProtobuf(sources, im.Schema.Imports, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// print returns the source of a descriptor.
func print(d *descriptorpb.FileDescriptorProto, sources map[string]string) (string, error) {
	var files protoregistry.Files
	for _, path := range d.Dependency {
		if err := link(&files, path, sources); err != nil {
			return "", err
		}
	}
	fd, err := protodesc.FileOptions{AllowUnresolvable: false}.New(d, &resolver{&files})
	if err != nil {
		return "", errs.New(errs.Invalid, "invalid Protobuf schema: %w", err)
	}
	text, err := (&protoprint.Printer{}).PrintProtoToString(fd)
	if err != nil {
		return "", errs.New(errs.Invalid, "invalid Protobuf schema: %w", err)
	}
	return text, nil
}

// link adds the file of an import to files, with those that it imports.
func link(files *protoregistry.Files, path string, sources map[string]string) error {
	text, ok := sources[path]
	if !ok {
		return nil // of Protobuf itself, or not there: the resolver knows
	}
	fd, err := compile(text, sources)
	if err != nil {
		return err
	}
	d := protodesc.ToFileDescriptorProto(fd)
	d.Name = &path
	for _, p := range d.Dependency {
		if _, err := files.FindFileByPath(p); err != nil {
			if err := link(files, p, sources); err != nil {
				return err
			}
		}
	}
	named, err := protodesc.NewFile(d, &resolver{files})
	if err == nil {
		if _, ferr := files.FindFileByPath(path); ferr != nil {
			err = files.RegisterFile(named)
		}
	}
	if err != nil {
		return errs.New(errs.Invalid, "import %q: %w", path, err)
	}
	return nil
}

// resolver finds what is in files, else what belongs to Protobuf itself.
type resolver struct{ files *protoregistry.Files }

func (r *resolver) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	if fd, err := r.files.FindFileByPath(path); err == nil {
		return fd, nil
	}
	return standard(path)
}

func (r *resolver) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	if d, err := r.files.FindDescriptorByName(name); err == nil {
		return d, nil
	}
	return protoregistry.GlobalFiles.FindDescriptorByName(name)
}

// standard finds one of the files that come with Protobuf.
func standard(path string) (protoreflect.FileDescriptor, error) {
	c := protocompile.Compiler{MaxParallelism: 1,
		Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(nil)})}
	files, err := c.Compile(context.Background(), path)
	if err != nil {
		return nil, fmt.Errorf("import %q is neither a reference of the schema nor one of Protobuf's own files", path)
	}
	return files[0], nil
}
