package clients

import (
	"encoding/binary"
	"strings"
)

// field returns a field of a protobuf message that contains bytes.
func field(number uint64, parts ...string) string {
	value := strings.Join(parts, "")
	return string(binary.AppendUvarint(binary.AppendUvarint(nil, number<<3|2), uint64(len(value)))) + value
}

// stored returns an object as Kubernetes stores it.
func stored(version, kind string, fields ...string) string {
	return "k8s\x00" + field(1, field(1, version), field(2, kind)) + field(2, fields...) + field(3) + field(4)
}

func consoleKubernetes(s *store, b *tab) {
	const key, created = "/registry/configmaps/default/app", "\x08\x80\xe2\xcf\xaa\x06"
	entry := func(number uint64, name, value string) string { return field(number, field(1, name), field(2, value)) }
	configMap := func(color string) string {
		return stored("v1", "ConfigMap",
			field(1, field(1, "app"), field(2), field(3, "default"), field(8, created), entry(11, "a\nkind", markup)),
			entry(2, "color", color), entry(2, "looks-like-protobuf", "(5(6"), entry(2, "file", "a\nkind: Secret"),
			entry(3, "binary", field(1, "inner")), "\x20\x01")
	}
	s.put(key, configMap("blue"))
	b.open(keyPage(key))
	b.see(".value.kubernetes", `apiVersion: v1
kind: ConfigMap
metadata:
  name: app
  namespace: default
  creationTimestamp: 2023-11-14T22:13:20Z
  labels:
    "a\nkind": "`+strings.ReplaceAll(markup, `"`, `\"`)+`"
data:
  color: blue
  looks-like-protobuf: "(5(6"
  file: |
    a
    kind: Secret
binaryData:
  binary: (7 bytes, checksum 22dd5c28)
immutable: true`)
	b.until(`!document.querySelector("main img, marquee")`)
	b.screenshot("kubernetes")
	b.click(".choice button", "Hex")
	b.see(".value.hex", "6b 38 73 00")
	s.put(key, strings.Replace(configMap("green"), "inner", "other", 1))
	b.click(".tabs a", "History")
	b.see(".difference .added", "color: green")
	b.see(".difference", "binary: (7 bytes, checksum b4526f8a)")

	deep := "\x08\x01"
	for range 5000 {
		deep = field(2, deep)
	}
	for name, c := range map[string]struct{ value, format, text string }{
		"unknown": {stored("x/v1", "Pod", field(2, "\x08\x07", field(2, "(5(6"))), "kubernetes", "#2:\n  #1: 7\n  #2: \"(5(6\""},
		"deep":    {stored("x/v1", "Deep", deep), "kubernetes", strings.Repeat("  ", 16) + "#2: ("},
		"wide":    {stored("x/v1", "Wide", field(2, strings.Repeat("\x08\x01", 500_000))), "kubernetes", "(1000000 bytes,"},
		"long":    {stored("x/v1", "Long", field(2, strings.Repeat("\n", 500_000))), "kubernetes", "further lines are cut"},
		"cut":     {configMap("blue")[:60], "hex", "6b 38 73 00"},
	} {
		s.put("/registry/"+name, c.value)
		b.open(keyPage("/registry/" + name))
		if name == "long" {
			b.click("button", "Show all")
		}
		b.see(".value."+c.format, c.text)
	}
}
