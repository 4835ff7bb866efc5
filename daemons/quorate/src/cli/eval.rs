//! `quorate eval`: computes an expression.

use super::{
    explain,
    failure::Failure,
    input::{text, time},
    options::{GlobalOptions, KeyOption, PlatformOptions},
    output::{check_writable, print, print_json},
    platform::{self, Platform},
};
use clap::Args;
use quorate_config::expression;
use quorate_dag::{
    ErrorKind, Expression, ExpressionError, ExternalFunction, FunctionId, Functions, Limits, normal_name,
};
use quorate_formats::function::Function;
use quorate_gateway::{
    api::{Answer, Parameter, Submission},
    client::{Client, ClientError},
};
use quorate_process::shutdown::asked_to_end;
use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::{Path, PathBuf},
    pin::pin,
    time::Duration,
};

const AFTER_HELP: &str = "\
Examples:
  quorate eval '((3+5)*(4/2))'
  quorate eval 'a*(b+1)' -p a=2 -p b=1/3 --digits 20
  quorate eval '1/3+1/6' --receipt r.json && quorate verify r.json
  echo '2*3' | quorate eval -

The command uses the platform that runs on the same data folder. Without one, it starts a temporary
platform and stops it afterwards.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Eval {
    /// The expression, with + - * / ^, functions such as min(a, b), numbers of any size and names; - reads it
    /// from standard input.
    #[arg(allow_hyphen_values = true)]
    expression: String,
    /// The value of a name: a number, a fraction or a text, such as a=2, b=1/3 or name=Ada.
    #[arg(short, long = "parameter", value_name = "NAME=VALUE", value_parser = parameter)]
    parameters: Vec<(String, String)>,
    /// Prints a decimal number with N digits after the point in place of a fraction, rounded to nearest, ties
    /// to even.
    #[arg(long, value_name = "N")]
    digits: Option<u32>,
    /// Writes a receipt of the replicas' signatures, for `quorate verify`.
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
    /// Prints on standard error when and on which worker set each operation ran.
    #[arg(long)]
    explain: bool,
    #[command(flatten)]
    once: KeyOption,
    /// Gives up after this time, such as 250ms, 10s or 5m.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
    timeout: Duration,
    /// Runs without replicas, if the command has to start a platform.
    #[arg(long)]
    none: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

fn parameter(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("usage: -p NAME=VALUE, such as -p a=2 -p b=1/3")?;
    Ok((normal_name(name.trim()).into_owned(), value.trim().to_owned()))
}

/// Refuses a name that is given twice, because it is unclear which value is meant.
fn each_once(given: Vec<(String, String)>) -> Result<BTreeMap<String, Parameter>, Failure> {
    let mut parameters = BTreeMap::new();
    for (name, value) in given {
        match parameters.entry(name) {
            Entry::Vacant(place) => place.insert(Parameter(value)),
            Entry::Occupied(place) => return Err(Failure::ParameterTwice { name: place.key().clone() }),
        };
    }
    Ok(parameters)
}

impl Eval {
    pub(super) async fn run(self, global: GlobalOptions) -> Result<(), Failure> {
        check_writable(self.receipt.as_deref(), self.at.files())?;
        let flags = self.none.then(|| ("--none", "functions.default.replication", "none".to_owned()));
        let loaded = self.at.settings.load(flags.as_slice())?;
        let text = text(&self.expression, loaded.config.limits.expression_bytes)?;
        // Reports an invalid expression before a platform is started for it.
        let bounds = expression::limits(&loaded.config.limits);
        let parsed = match expression::parse(&text, &bounds) {
            Ok(parsed) => Some(parsed),
            // The function may be a deployed one, which only the platform knows.
            Err(ExpressionError { kind: ErrorKind::UnknownFunction { .. }, .. }) => None,
            Err(error) => return Err(Failure::of_expression(&error, &text)),
        };
        let submission = Submission {
            expression: text,
            parameters: each_once(self.parameters)?,
            digits: self.digits,
            receipt: self.receipt.is_some(),
        };

        // Only deployed functions can have effects.
        let may_have_effects = parsed.is_none();
        // Signals are caught before the platform is started, so that an interrupted command stops it.
        let mut asked_to_end = pin!(asked_to_end());
        let started = Platform::find_or_start(&self.at, loaded.config, global.program()?);
        let mut platform = tokio::select! {
            started = started => started?,
            _ = &mut asked_to_end => return Err(Failure::Interrupted),
        };
        let asked = async {
            let client = platform.client();
            client.set_key(self.once.key());
            let answer = {
                let _progress = platform::progress("computing");
                client.calculate(&submission, self.explain, self.timeout).await
            };
            let answer =
                with_receipt(client, answer, self.receipt.as_deref(), &submission.expression).await?;
            let parsed = match parsed {
                None if self.explain => known(client, &submission.expression, &bounds).await?,
                parsed => parsed,
            };
            Ok::<_, Failure>((answer, parsed))
        };
        // The platform is stopped after an error, too.
        let asked = tokio::select! {
            asked = asked => asked,
            _ = &mut asked_to_end => Err(Failure::Interrupted),
        };
        let unsettled = platform.client().unsettled().filter(|_| may_have_effects);
        let asked = asked.map_err(|failure| failure.or_unsettled(unsettled));
        platform.stop().await;
        let (answer, parsed) = asked?;
        if let Some(parsed) = parsed.filter(|_| self.explain) {
            eprint!("{}", explain::timeline(&parsed, &answer));
        }
        if global.json {
            return print_json(&answer);
        }
        print(&answer.result.or(answer.result_hex).unwrap_or_default())
    }
}

/// Writes the receipt of a request to a file, if one is named, and returns its answer. `text` is its expression.
pub(super) async fn with_receipt(
    client: &mut Client,
    answer: Result<Answer, ClientError>,
    file: Option<&Path>,
    text: &str,
) -> Result<Answer, Failure> {
    let receipt = match (file, &answer) {
        (Some(_), Ok(answer)) => Some(client.receipt(answer.id).await?),
        // A call that its function has refused can be proven, too.
        (Some(_), Err(ClientError::Problem(problem))) => {
            match problem.id.filter(|_| problem.effects.is_some()) {
                Some(id) => client.receipt(id).await.ok(),
                None => None,
            }
        }
        _ => None,
    };
    if let Some((path, receipt)) = file.zip(receipt) {
        std::fs::write(path, &receipt).map_err(|source| Failure::Write { path: path.to_owned(), source })?;
    }
    answer.map_err(|error| Failure::of_client(error, text))
}

/// Parses an expression that calls deployed functions; `None` if the platform does not know all of them.
async fn known(client: &mut Client, text: &str, limits: &Limits) -> Result<Option<Expression>, Failure> {
    let mut functions = Functions::built_in();
    for deployed in client.functions().await? {
        let Some(version) = deployed.current() else { continue };
        let Some(id) = Function::of_version(&deployed.name, deployed.current).map(Function::id) else {
            continue;
        };
        for (name, signature) in version.called(&deployed.name) {
            functions =
                functions.with_external(external(&name, id, signature, !version.functions.is_empty()));
        }
    }
    Ok(Expression::parse_with(text, limits, &functions).ok())
}

/// A function with a signature such as `(i64, i64) -> i64` or `(bytes) -> bytes`.
fn external(name: &str, id: FunctionId, signature: &str, keeps_state: bool) -> ExternalFunction {
    let (operands, result) = signature.split_once(" -> ").unwrap_or((signature, ""));
    let mut function = ExternalFunction::new(name, id).operands(operands.split(',').count());
    if operands == "(bytes)" {
        function = function.takes_texts();
    }
    if result == "bytes" {
        function = function.returns_text();
    }
    if keeps_state { function.has_effects() } else { function }
}
