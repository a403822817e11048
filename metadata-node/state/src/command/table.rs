//! Expands the table of commands.
//!
//! A row is `Command -> Reply, level(…), kind;` and declares a variant of `Command` and one of `Reply`.
//!
//! | part | meaning |
//! |---|---|
//! | `Name(Request { a, b })` | The command is a request of `carnax_rpc`, which implements `Apply`. All fields are named, so that a new one does not compile until it is here and has a level |
//! | `Name { a: A, }` | The command has fields of its own. `command::Name`, with references to them, implements `Apply` |
//! | `[Reply]` | The reply is declared elsewhere: by another row, or by `+ Reply;` where the order of variants requires it |
//! | `level(…)` | The command needs the highest of these feature levels, which may depend on its fields |
//! | `rpc` | Metadata nodes serve the request by proposing it |
//! | `handled` | The same, but through a handler that does more |
//! | `internal` | A metadata node builds the command |

macro_rules! commands {
    ($(
        $(#[$doc:meta])*
        $name:ident
        $(($request:ident { $($named:ident),* }))?
        $({ $($(#[$field_doc:meta])* $field:ident: $field_type:ty,)* })?
        ->
        $(
            $reply:ident
            $(($reply_type:ty))?
            $({ $($(#[$result_doc:meta])* $result:ident: $result_type:ty,)* })?
        )?
        $([$other_reply:ident])?,
        level($($level:expr),+),
        $kind:ident;
        $(+ $late_reply:ident;)?
    )*) => {
        /// One change to the state. Each command is decided alone: a refused one changes nothing and does not affect the
        /// others in its entry.
        ///
        /// Variants and fields are only ever added, each under a higher [`FeatureLevel`]: see [`Command::level`].
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Command {
            $(
                $(#[$doc])*
                $name $((rpc::$request))? $({ $($(#[$field_doc])* $field: $field_type,)* })?,
            )*
        }

        /// The reply to an accepted command.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Reply {
            $(
                $(
                    #[doc = concat!("To [`Command::", stringify!($name), "`].")]
                    $reply $(($reply_type))? $({ $($(#[$result_doc])* $result: $result_type,)* })?,
                )?
                $(
                    /// The command was applied.
                    $late_reply,
                )?
            )*
        }

        $(declare_fields!($name $(($request))? $({ $($field: $field_type),* })?);)*
        $(impl_request!($kind $name $($reply)? $($other_reply)?);)*

        impl Command {
            /// The lowest level of an entry that may contain this command.
            #[allow(unused_variables, reason = "rows name all fields, so that a new one does not compile")]
            pub fn level(&self) -> FeatureLevel {
                match self {
                    $(Self::$name $((rpc::$request { $($named),* }))? $({ $($field),* })? => {
                        level::highest(&[$($level),+])
                    })*
                }
            }

            /// Calls the [`Apply`] of the command.
            pub(crate) fn dispatch(&self, state: &mut State, at: Moment) -> Outcome {
                match self {
                    $(Self::$name $((request @ rpc::$request { .. }))? $({ $($field),* })? => {
                        Apply::apply(borrow_fields!(request, $name $(($request))? $({ $($field),* })?), state, at)
                    })*
                }
            }
        }

        /// Visits the request of each command that a metadata node proposes without a handler of its own.
        pub fn visit_requests<V: RequestVisitor>(mut visitor: V) -> V {
            $(visit_request!($kind $name visitor);)*
            visitor
        }
    };
}

/// Declares the type that implements `Apply` for a command that does not consist of a request.
macro_rules! declare_fields {
    ($name:ident) => {
        pub(crate) struct $name;
    };
    ($name:ident ($request:ident)) => {};
    ($name:ident { $($field:ident: $field_type:ty),* }) => {
        pub(crate) struct $name<'a> {
            $(pub(crate) $field: &'a $field_type,)*
        }
    };
}

/// A reference to the value that implements `Apply`.
macro_rules! borrow_fields {
    ($binding:ident, $name:ident ($request:ident)) => {
        $binding
    };
    ($binding:ident, $name:ident $({ $($field:ident),* })?) => {
        &$name $({ $($field),* })?
    };
}

macro_rules! impl_request {
    (internal $name:ident $reply:ident) => {};
    (rpc $name:ident $reply:ident) => {
        impl_request!(handled $name $reply);
    };
    (handled $name:ident $reply:ident) => {
        impl CommandRequest for rpc::$name {
            fn into_command(self) -> Command {
                Command::$name(self)
            }

            fn from_reply(reply: Reply) -> Option<<Self as Call>::Reply> {
                if let Reply::$reply(reply) = reply { Some(reply.into()) } else { None }
            }
        }
    };
}

macro_rules! visit_request {
    (rpc $name:ident $visitor:ident) => {
        $visitor = $visitor.visit::<rpc::$name>()
    };
    ($kind:ident $name:ident $visitor:ident) => {};
}
