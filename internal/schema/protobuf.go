package schema

import (
	"cmp"
	"context"
	"encoding/base64"
	"regexp"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// A Protobuf schema arrives as source text or as a descriptor (the base64 of a FileDescriptorProto), and this file compiles both. Protobuf
// represents a map field as a list of a nested message with a key and a value, which is called the map's entry type.

// mainFile is the path of the schema's own file: no import can have it.
const mainFile = "\x00schema.proto"

func (s *Schema) parseProtobuf() (err error) {
	if s.released {
		err = s.readReleasedProtobuf()
	} else if err = s.readProtobuf(); err != nil && !errs.Is(err, errs.Invalid) {
		err = errs.New(errs.Invalid, "invalid Protobuf schema: %s", strings.TrimPrefix(err.Error(), mainFile+":"))
	}
	if err != nil {
		return err
	}
	return s.identifyProtobuf()
}

func (s *Schema) readProtobuf() (err error) {
	files := protobufFiles{imports: map[string]*Schema{}}
	if err := files.add(s.Imports); err != nil {
		return err
	}
	if d, ok := descriptor(s.Text); ok {
		renameEntries(d)
		s.File, err = files.link(d)
		return err
	}
	text := withMetaImport(s.Text)
	// d is nil unless the source declares entry types itself.
	d, written := withEntryTypes(text)
	files.main = (protocompile.SearchResult{Proto: d})
	if d == nil {
		files.main.Source = strings.NewReader(text)
	}
	if s.File, err = files.compile(mainFile); err == nil && d != nil {
		s.File, err = files.link(protodesc.ToFileDescriptorProto(s.File)) // protocompile validates only what it has parsed itself
	}
	if err != nil {
		return err
	}
	// The message indexes in records count only the messages of the source, and not the entry types that the compiler has generated.
	s.uncounted = map[protoreflect.FullName]bool{}
	for m := range messages(s.File.Messages()) {
		if m.IsMapEntry() && !written[m.FullName()] {
			s.uncounted[m.FullName()] = true
		}
	}
	if d != nil { // Java's serializer skips all entry types when it normalizes
		s.normalText, err = printed(s.File)
	}
	return err
}

var metaOption = regexp.MustCompile(`\(\s*\.?confluent\.(file|message|field|enum|enum_value)_meta\s*\)`)

// withMetaImport adds the import for the options that Confluent's ProtobufConverter writes without one.
func withMetaImport(text string) string {
	const path = "confluent/meta.proto"
	if strings.Contains(text, path) || !metaOption.MatchString(text) {
		return text
	}
	return text + "\nimport \"" + path + "\";\n" // at the end, so that errors keep their line numbers
}

// descriptor reads a schema that is the base64 of a FileDescriptorProto, as clients that have no source send it.
func descriptor(text string) (*descriptorpb.FileDescriptorProto, bool) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(b) == 0 {
		return nil, false
	}
	d := &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal(b, d); err != nil {
		return nil, false
	}
	return d, true
}

// withEntryTypes reads source that declares the entry types of its map fields with "option map_entry = true", as Confluent's Java serializer writes
// it and protocompile refuses it. It returns the unlinked descriptor and the names of those types; nil for any other source.
func withEntryTypes(text string) (*descriptorpb.FileDescriptorProto, map[protoreflect.FullName]bool) {
	if !strings.Contains(text, "map_entry") {
		return nil, nil
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(mainFile, strings.NewReader(text), handler)
	if err != nil {
		return nil, nil // compiling it tells why
	}
	result, err := parser.ResultFromAST(tree, false, handler)
	if err != nil {
		return nil, nil
	}
	d, found := result.FileDescriptorProto(), false
	eachMessage("", d.MessageType, func(_ protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		options := m.GetOptions().GetUninterpretedOption()
		i := slices.IndexFunc(options, func(o *descriptorpb.UninterpretedOption) bool {
			return len(o.Name) == 1 && !o.Name[0].GetIsExtension() && o.Name[0].GetNamePart() == "map_entry"
		})
		if i >= 0 {
			m.Options.MapEntry, found = new(options[i].GetIdentifierValue() == "true"), true
			m.Options.UninterpretedOption = slices.Delete(options, i, i+1)
		}
	})
	if !found {
		return nil, nil
	}
	renameEntries(d)
	written := map[protoreflect.FullName]bool{}
	eachMessage(protoreflect.FullName(d.GetPackage()), d.MessageType, func(name protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		written[name] = m.GetOptions().GetMapEntry()
	})
	return d, written
}

// renameEntries gives the entry type of each map field the name that protoc would. Confluent's Java library calls that of "counts" countsEntry when it
// builds a message from source, and only CountsEntry is valid.
func renameEntries(d *descriptorpb.FileDescriptorProto) {
	eachMessage(protoreflect.FullName(d.GetPackage()), d.MessageType, func(parent protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		entries := map[string]*descriptorpb.DescriptorProto{}
		for _, nested := range m.NestedType {
			if name := entryName(nested); name != "" {
				entries[name] = nested
			}
		}
		for _, f := range m.Field {
			name := f.GetTypeName()[strings.LastIndexByte(f.GetTypeName(), '.')+1:]
			entry, want := entries[name], defaultJSONName(f)+"Entry"
			want = strings.ToUpper(want[:1]) + want[1:]
			differsInCase := name != want && strings.EqualFold(name, want)
			if entry == nil || !differsInCase {
				continue
			}
			// The field may refer to a type of the same name in another message.
			isOwnEntry := strings.HasSuffix("."+string(parent)+"."+name, "."+strings.TrimPrefix(f.GetTypeName(), "."))
			if isOwnEntry {
				entry.Name, f.TypeName = &want, new(strings.TrimSuffix(f.GetTypeName(), name)+want)
			}
		}
	})
}

// eachMessage visits messages, and then those within each.
func eachMessage(parent protoreflect.FullName, list []*descriptorpb.DescriptorProto, visit func(protoreflect.FullName, *descriptorpb.DescriptorProto)) {
	for _, m := range list {
		name := parent.Append(protoreflect.Name(m.GetName()))
		visit(name, m)
		eachMessage(name, m.NestedType, visit)
	}
}

// eachField visits the fields and extensions of a file.
func eachField(d *descriptorpb.FileDescriptorProto, visit func(*descriptorpb.FieldDescriptorProto)) {
	fields := slices.Clone(d.Extension)
	eachMessage("", d.MessageType, func(_ protoreflect.FullName, m *descriptorpb.DescriptorProto) {
		fields = append(append(fields, m.Field...), m.Extension...)
	})
	for _, f := range fields {
		visit(f)
	}
}

// defaultJSONName is the json_name that protoc writes into descriptors, and Python leaves out.
func defaultJSONName(f *descriptorpb.FieldDescriptorProto) string {
	words := strings.Split(f.GetName(), "_")
	for i, w := range words {
		if i > 0 && w != "" {
			words[i] = strings.ToUpper(w[:1]) + w[1:]
		}
	}
	return strings.Join(words, "")
}

// protobufFiles finds the files that a schema imports: its references, then those that every client knows.
type protobufFiles struct {
	main    protocompile.SearchResult
	imports map[string]*Schema
}

func (f *protobufFiles) add(imports []Import) error {
	for _, im := range imports {
		if im.Schema.Type != Protobuf {
			return errs.New(errs.Invalid, "reference %q is not a Protobuf schema", im.Name)
		}
		if f.imports[im.Name] == nil {
			f.imports[im.Name] = im.Schema
			if err := f.add(im.Schema.Imports); err != nil {
				return err
			}
		}
	}
	return nil
}

// FindFileByPath implements protocompile.Resolver.
func (f *protobufFiles) FindFileByPath(path string) (protocompile.SearchResult, error) {
	if path == mainFile {
		return f.main, nil
	}
	if s := f.imports[path]; s != nil {
		d := protodesc.ToFileDescriptorProto(s.File)
		d.Name = &path
		// protocompile expects each field to have a JSON name.
		eachField(d, func(f *descriptorpb.FieldDescriptorProto) {
			f.JsonName = new(cmp.Or(f.GetJsonName(), defaultJSONName(f)))
		})
		return protocompile.SearchResult{Proto: d}, nil
	}
	return knownFile(path)
}

func (f *protobufFiles) compile(path string) (protoreflect.FileDescriptor, error) {
	c := protocompile.Compiler{MaxParallelism: 1, Resolver: protocompile.WithStandardImports(f)}
	files, err := c.Compile(context.Background(), path)
	if err != nil {
		return nil, err
	}
	return files[0], nil
}

// link validates a descriptor and resolves its names, and keeps the order of all that it declares.
func (f *protobufFiles) link(d *descriptorpb.FileDescriptorProto) (protoreflect.FileDescriptor, error) {
	if nesting(d.MessageType) > limit.SchemaDepth {
		return nil, errs.New(errs.Invalid, "the schema is nested more than %d deep", limit.SchemaDepth)
	}
	// Compiling a file that has only the imports of d makes protocompile resolve them.
	importsOnly := &descriptorpb.FileDescriptorProto{Name: new(mainFile), Dependency: d.Dependency}
	imports := &protobufFiles{imports: f.imports, main: protocompile.SearchResult{Proto: importsOnly}}
	importer, err := imports.compile(mainFile)
	if err != nil {
		return nil, err
	}
	var files protoregistry.Files
	if err := registerImports(&files, importer); err != nil {
		return nil, err
	}
	d.Name, d.SourceCodeInfo = new(mainFile), nil
	return protodesc.NewFile(d, &files)
}

func nesting(list []*descriptorpb.DescriptorProto) (depth int) {
	for _, m := range list {
		depth = max(depth, 1+nesting(m.NestedType))
	}
	return depth
}

func registerImports(files *protoregistry.Files, of protoreflect.FileDescriptor) error {
	for i := range of.Imports().Len() {
		file := of.Imports().Get(i).FileDescriptor
		if _, err := files.FindFileByPath(file.Path()); err == nil {
			continue
		}
		if err := files.RegisterFile(file); err != nil {
			return err
		}
		if err := registerImports(files, file); err != nil {
			return err
		}
	}
	return nil
}
