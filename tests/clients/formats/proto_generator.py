"""Generates valid `.proto` files with every form of literal, and with gaps between all tokens."""

import random

OPTIONS = """syntax = "proto2";
package custom;
import "google/protobuf/descriptor.proto";
message Rule {
  optional double limit = 1; repeated sint64 steps = 2; optional string text = 3; optional bytes raw = 4;
  optional Rule inner = 5; repeated Rule others = 6; extensions 100 to max;
}
extend Rule { optional int32 extra = 100; }
extend google.protobuf.FieldOptions { optional Rule rule = 50000; }
extend google.protobuf.MessageOptions { optional Rule whole = 50000; repeated double marks = 50001; }
"""
GAPS = [" ", "\n", "\r\n    ", "\t", "\v", "\f", "/**/", "/* ; . \n * */", " // \"' .\n"]
INTEGERS = {
    "int32": (-(2**31), 2**31 - 1),
    "sfixed32": (-(2**31), 2**31 - 1),
    "uint32": (0, 2**32 - 1),
    "sint64": (-(2**63), 2**63 - 1),
    "fixed64": (0, 2**64 - 1),
}
FLOATS = "0 0.0 5. .5 0.0004 1.50 2.71828182845 1e3 1E-7 .1e+2 16777217 1e39 1e-50 1e300 inf nan"
SCALARS = [*INTEGERS, "float", "double", "bool", "string", "bytes"]
CHARACTERS = "aZ7 f/*;?\0\x01\a\b\t\n\v\f\r\x7f\"'\\é\xffЖ€😀"
SIMPLE_ESCAPES = dict(zip("\a\b\t\n\v\f\r\"'\\?", "abtnvfr\"'\\?"))


def dotted(name: str) -> list:
    return name.replace(".", " . ").split()


class Generator:
    """Each method returns tokens."""

    def __init__(self, seed: int):
        self.random = random.Random(seed)
        self.package = f"generated{seed}.v1"
        self.proto3 = seed % 3 == 0

    def text(self) -> str:
        out, previous = [], ";"
        for token in self.file():
            ends_word = previous[-1].isalnum() or previous[0].isdigit()
            needs_gap = ends_word and token[0].isalnum()
            if needs_gap or self.random.random() < 0.5:
                out.append(self.random.choice(GAPS))
            out.append(token)
            previous = token
        return "".join(out)

    def file(self) -> list:
        syntax = "proto3" if self.proto3 else "proto2"
        tokens = ["syntax", "=", *self.string(syntax), ";", "package", *dotted(self.package), ";"]
        manner = self.random.choice([[], ["public"], ["weak"]])
        tokens += ["import", *manner, *self.string("options.proto"), ";"]
        tokens += ["option", "java_package", "=", *self.string(self.characters()), ";"]
        tokens += self.message()
        if not self.proto3:
            tokens += ["extend", *self.name("Main"), "{", "optional", "int32", "late", "="]
            tokens += [*self.integer(5000), ";", "}"]
        tokens += ["service", "Till", "{", "rpc", "Pay", "(", "stream", *self.name("Main", 2), ")"]
        return tokens + ["returns", "(", *self.name("Main.Part"), ")", ";", "}"]

    def message(self) -> list:
        tokens = ["message", "Main", "{", *self.message_options()]
        numbers = self.random.sample(range(1, 900), 12)
        for position, kind in enumerate(self.random.choices([*SCALARS, "State"], k=10)):
            tokens += self.field(kind, f"field_{position}", numbers.pop())
        tokens += ["map", "<", "string", ",", *self.name("Main.Part"), ">", "parts", "="]
        tokens += [*self.integer(numbers.pop()), ";"]
        tokens += ["oneof", "choice", "{", *self.name("Main.State", 2), "chosen", "="]
        tokens += [*self.integer(numbers.pop()), ";", "}"]
        tokens += ["reserved", *self.integer(1000), "to", *self.integer(1010), ","]
        tokens += [*self.integer(950), ";", "reserved", *self.string("old"), ";"]
        if not self.proto3:
            tokens += ["extensions", *self.integer(2000), "to", "max", ";"]
        return tokens + ["message", "Part", "{", ";", "}", *self.enum(), "}"]

    def message_options(self) -> list:
        whole = ["option", "(", *dotted(self.random.choice(["custom.whole", ".custom.whole"])), ")"]
        tokens = [*whole, ".", "inner", ".", "limit", "=", *self.value("double"), ";"]
        tokens += [*whole, ".", "(", *dotted("custom.extra"), ")", "=", *self.value("int32"), ";"]
        for _ in range(2):
            tokens += [*whole, ".", "steps", "=", *self.integer(self.random.randrange(2)), ";"]
            tokens += ["option", "(", *dotted("custom.marks"), ")", "=", *self.value("double"), ";"]
        return tokens

    def field(self, kind: str, name: str, number: int) -> list:
        options = []
        if not self.proto3 and self.random.random() < 0.8:
            options.append(["default", "=", *self.value(kind)])
        if self.random.random() < 0.2:
            options.append(["json_name", "=", *self.string(f"é{name}")])
        if self.random.random() < 0.3:
            options.append(["(", *dotted("custom.rule"), ")", "=", "{", *self.rule(2), "}"])
        self.random.shuffle(options)
        written = self.name("Main.State") if kind == "State" else [kind]
        listed = [token for option in options for token in (",", *option)][1:]
        brackets = ["[", *listed, "]"] if listed else []
        return ["optional", *written, name, "=", *self.integer(number), *brackets, ";"]

    def rule(self, depth: int) -> list:
        """The entries of a `custom.Rule` in Protobuf's text format."""
        entries = [
            ["limit", ":", *self.value("float")],
            ["steps", ":", "[", *self.value("sint64"), ",", *self.value("sint64"), "]"],
            ["steps", ":", *self.value("sint64")],
            ["text", ":", *self.value("string")],
            ["raw", ":", *self.value("bytes")],
            ["[", *dotted("custom.extra"), "]", ":", *self.value("int32")],
        ]
        if depth:
            colon = self.random.choice([[], [":"]])
            first, last = self.random.choice(["{}", "<>"])
            entries.append(["inner", *colon, first, *self.rule(depth - 1), last])
            entries.append(["others", *colon, "[", first, *self.rule(0), last, ",", "{", "}", "]"])
        chosen = self.random.sample(entries, self.random.randrange(4))
        return [it for entry in chosen for it in entry + self.random.choice([[], [","], [";"]])]

    def enum(self) -> list:
        numbers = self.random.sample([-(2**31), -9, -1, 1, 8, 64], 3)
        numbers.insert(0 if self.proto3 else self.random.randrange(4), 0)
        numbers.append(self.random.choice(numbers))
        tokens = ["enum", "State", "{", "option", "allow_alias", "=", "true", ";"]
        for name, number in zip(self.random.sample("ABCDE", 5), numbers):
            tokens += [name, "=", *self.integer(number), ";"]
        last = self.random.choice([["max"], self.integer(2**30)])
        tokens += ["reserved", *self.integer(-30), "to", *self.integer(-20), ","]
        return tokens + [*self.integer(100), "to", *last, ";", "}"]

    def name(self, local: str, forms: int = 3) -> list:
        full = f"{self.package}.{local}"
        return dotted(self.random.choice([f"v1.{local}", full, f".{full}"][-forms:]))

    def value(self, kind: str) -> list:
        choice = self.random.choice
        if kind in INTEGERS:
            lowest, highest = INTEGERS[kind]
            return self.integer(
                choice([lowest, highest, 0, 8, self.random.randint(lowest, highest)])
            )
        if kind in ("float", "double"):
            # Only values outside of braces may be hexadecimal or octal.
            return [
                *choice([[], ["-"]]),
                choice(FLOATS.split() + ["0x1F", "017"] * (kind == "double")),
            ]
        if kind == "string":
            return self.string(self.characters())
        if kind == "bytes":
            data = self.random.randbytes(self.random.randrange(4))
            return ['"' + "".join(map(self.byte, data + choice([b"", "é".encode()]))) + '"']
        return [choice(["true", "false"] if kind == "bool" else "ABCDE")]

    def integer(self, number: int) -> list:
        digits = self.random.choice(["{}", "{}", "0x{:x}", "0X{:X}", "0{:o}"]).format(abs(number))
        return ["-", digits] if number < 0 else [digits]

    def characters(self) -> str:
        return "".join(self.random.choices(CHARACTERS, k=self.random.randrange(6)))

    def string(self, text: str) -> list:
        """Two adjacent strings."""
        cut = self.random.randint(0, len(text))
        tokens = []
        for part in text[:cut], text[cut:]:
            mark = self.random.choice("\"'")
            tokens.append(mark + "".join(self.character(c, mark) for c in part) + mark)
        return tokens

    def character(self, c: str, mark: str) -> str:
        units = c.encode("utf-16-be").hex(" ", 2).split()
        forms = ["".join(map(self.byte, c.encode())), "\\u" + "\\u".join(units), f"\\U{ord(c):08X}"]
        if c in SIMPLE_ESCAPES:
            forms.append("\\" + SIMPLE_ESCAPES[c])
        if c not in f"\0\n\\{mark}":
            forms += [c] * 3
        return self.random.choice(forms)

    def byte(self, byte: int) -> str:
        return self.random.choice(["\\{:03o}", "\\x{:02x}", "\\x{:02X}"]).format(byte)
