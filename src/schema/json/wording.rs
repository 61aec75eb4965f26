//! The sentences of conflicts. A problem continues "At path '...', ".

/// A problem and its advice.
pub struct Wording(pub &'static str, pub &'static str);

pub const ADDED: Wording = Wording(
    "the {reader} schema has a restriction that the {writer} schema lacks",
    "Remove it from the {reader} schema, or use the same restriction in both",
);
pub const TIGHTENED: Wording = Wording(
    "the {reader} schema allows fewer values than the {writer} schema",
    "Let the {reader} schema allow every value that the {writer} schema allows",
);
pub const CHANGED: Wording = Wording(
    "the {reader} schema and the {writer} schema have different restrictions",
    "Keep the restriction as it was, or put the new one on a new property",
);
pub const TYPE: Wording = Wording(
    "the type in the {reader} schema does not include the type in the {writer} schema",
    "Keep the type, or let the {reader} schema allow both types with oneOf or a list of types",
);
pub const BRANCHES: Wording = Wording(
    "the subschemas of the {reader} schema cannot be paired with compatible ones of the {writer} schema",
    "Keep the keyword and every branch of anyOf or oneOf in the {reader} schema, and add nothing to its allOf",
);
pub const REQUIRED: Wording = Wording(
    "the {reader} schema requires a property that records of the {writer} schema may lack",
    "Make the property optional in the {reader} schema, or give it a default",
);
pub const ADDED_TO_OPEN: Wording = Wording(
    "the {reader} schema has a property that the {writer} schema lacks. The {writer} schema has an open content model, so its records may hold this property with any type",
    "Set compatibilityPolicy to LENIENT for the subject, or close the object with \"additionalProperties\": false in every version (closing an open object needs the level NONE once)",
);
pub const REQUIRED_ADDED_TO_OPEN: Wording = Wording(
    "the {reader} schema requires a property that the {writer} schema lacks, and the {writer} schema has an open content model",
    "Make the property optional or give it a default. Also set compatibilityPolicy to LENIENT for the subject, or close the object with \"additionalProperties\": false in every version",
);
pub const ITEM_ADDED_TO_OPEN: Wording = Wording(
    "the {reader} schema restricts an item that may have any type in the {writer} schema, which has an open content model",
    "Leave the item unrestricted, or forbid additional items in every version",
);
pub const REMOVED_FROM_CLOSED: Wording = Wording(
    "the {writer} schema has a property or item that the closed content model of the {reader} schema forbids",
    "Declare it in the {reader} schema, or allow additional properties or items there",
);
pub const NOT_COVERED: Wording = Wording(
    "only one schema declares this property or item, and the other one gives additional properties or items an incompatible schema",
    "Declare it in both schemas, or give it the schema of the additional properties or items",
);
pub const UNRESOLVED: Wording = Wording(
    "a $ref has no target, so the schemas cannot be compared",
    "Register a version with a reference for this $ref, using the level NONE once",
);
