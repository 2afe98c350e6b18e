// Writes the table of the Kubernetes API types that ../types.txt holds, and the objects with which
// the tests compare our output with that of Kubernetes' own packages. See ../README.md.
package main

import (
	"encoding/json"
	"log"
	"os"
	"reflect"
	"regexp"
	"sort"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
	aggregator "k8s.io/kube-aggregator/pkg/apis/apiregistration/install"
)

// Types with an encoding of their own, and their letter in the table.
var special = map[string]string{
	"meta/v1.Time":            "T",
	"meta/v1.MicroTime":       "M",
	"meta/v1.FieldsV1":        "R",
	"runtime.RawExtension":    "R",
	"resource.Quantity":       "Q",
	"util/intstr.IntOrString": "I",
}

// Kinds that are requests or answers, and never stored.
var transient = regexp.MustCompile(`^(Binding|Eviction|Scale|TokenRequest|PodStatusResult|.*Review)$`)

func name(t reflect.Type) string {
	path := t.PkgPath()
	for _, prefix := range []string{"k8s.io/api/", "k8s.io/kube-aggregator/pkg/apis/", "k8s.io/apimachinery/pkg/apis/", "k8s.io/apimachinery/pkg/api/", "k8s.io/apimachinery/pkg/"} {
		if rest, found := strings.CutPrefix(path, prefix); found {
			return rest + "." + t.Name()
		}
	}
	log.Fatalf("unexpected type %s in %q", t, path)
	return ""
}

type table struct {
	lines map[string]string
}

// letter returns how a field of this type is written in the table, and adds the types it needs.
func (all *table) letter(t reflect.Type) string {
	if t.Name() != "" && t.PkgPath() != "" {
		if letter, found := special[name(t)]; found {
			return letter
		}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return "*" + all.letter(t.Elem())
	case reflect.Map:
		if t.Key().Kind() != reflect.String {
			log.Fatalf("the keys of %s are no strings", t)
		}
		return "{" + all.letter(t.Elem())
	case reflect.Slice:
		if t.Elem().Kind() == reflect.Uint8 {
			return "y"
		}
		if t.PkgPath() != "" && reflect.PointerTo(t).Implements(reflect.TypeFor[interface{ Unmarshal([]byte) error }]()) {
			return "L" // a message with the field items
		}
		return "[" + all.letter(t.Elem())
	case reflect.String:
		return "s"
	case reflect.Bool:
		return "b"
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		return "i"
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return "u"
	case reflect.Float64:
		return "f"
	case reflect.Struct:
		if reflect.PointerTo(t).Implements(reflect.TypeFor[json.Marshaler]()) {
			log.Fatalf("%s has a JSON form of its own", t)
		}
		all.add(t)
		return "<" + name(t) + ">"
	}
	log.Fatalf("unexpected type %s", t)
	return ""
}

func (all *table) add(t reflect.Type) {
	if _, known := all.lines[name(t)]; known {
		return
	}
	all.lines[name(t)] = ""
	var fields []string
	for i := range t.NumField() {
		field := t.Field(i)
		number := strings.Split(field.Tag.Get("protobuf"), ",")
		if len(number) < 2 {
			continue // apiVersion and kind stand outside of the message
		}
		tag := strings.Split(field.Tag.Get("json"), ",")
		flags := ""
		for _, option := range tag[1:] {
			switch option {
			case "omitempty":
				flags += "?"
			case "omitzero":
				flags += "!"
			}
		}
		key := tag[0]
		if key == "" && !field.Anonymous {
			key = field.Name
		}
		fields = append(fields, key+":"+number[1]+flags+all.letter(field.Type))
	}
	all.lines[name(t)] = strings.Join(fields, " ")
}

// stored returns the kinds that an API server may store, sorted.
func stored() []schema.GroupVersionKind {
	var kinds []schema.GroupVersionKind
	for kind, t := range scheme.Scheme.AllKnownTypes() {
		_, hasMeta := t.FieldByName("ObjectMeta")
		if hasMeta && kind.Version != "__internal" && !transient.MatchString(kind.Kind) {
			kinds = append(kinds, kind)
		}
	}
	sort.Slice(kinds, func(a, b int) bool { return kinds[a].String() < kinds[b].String() })
	return kinds
}

func writeTable(path string) {
	all := table{lines: map[string]string{}}
	for _, kind := range stored() {
		all.add(scheme.Scheme.AllKnownTypes()[kind])
	}
	var names []string
	for name := range all.lines {
		names = append(names, name)
	}
	sort.Strings(names)
	var out strings.Builder
	for _, name := range names {
		inPackage := "<" + name[:strings.LastIndex(name, ".")+1]
		line := name + " " + strings.ReplaceAll(all.lines[name], inPackage, "<")
		out.WriteString(strings.TrimSpace(line) + "\n")
	}
	write(path, out.String())
}

func write(path, text string) {
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		log.Fatal(err)
	}
}

func main() {
	// client-go lacks APIService. A CustomResourceDefinition is stored as JSON.
	aggregator.Install(scheme.Scheme)
	writeTable("../types.txt")
	writeSamples("../../../tui/testdata/kubernetes.txt")
	writePod("../../../tui/testdata/pod.txt")
}
