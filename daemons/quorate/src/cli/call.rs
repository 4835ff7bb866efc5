//! `quorate call`: calls a deployed function.

use super::{
    eval::with_receipt,
    failure::Failure,
    input::{piped_input, time},
    options::{GlobalOptions, KeyOption, PlatformOptions},
    output::{check_writable, print_bytes, print_json},
    platform::{Platform, progress},
};
use clap::Args;
use quorate_formats::{function::is_free_name, hex};
use quorate_gateway::api::{Answer, FunctionLimits, Parameter, Submission};
use quorate_process::shutdown::asked_to_end;
use quorate_records::deployed::module_of;
use quorate_request::ProblemKind;
use std::{path::PathBuf, pin::pin, time::Duration};

const AFTER_HELP: &str = "\
Examples:
  quorate call shop.open ada                   {\"balance\":100}
  quorate call shop.transfer '{\"from\": \"ada\", \"to\": \"bob\", \"amount\": 30}'
  quorate call price 120 250                   27000
  quorate call thumbnail < photo.jpg > small.jpg
  quorate call shop.open bob --receipt r.json && quorate verify r.json

The command repeats its request if a connection breaks, and the function still runs only once.
If it ends without the outcome, it exits with code 4 and prints a key with which to repeat it.";

fn print_answer(answer: Answer, is_json: bool) -> Result<(), Failure> {
    if is_json {
        return print_json(&answer);
    }
    let bytes = answer.result_hex.as_deref().and_then(hex::decode);
    print_bytes(&answer.result.map(String::into_bytes).or(bytes).unwrap_or_default())
}

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Call {
    /// The function, such as price, or shop.open in a stateful module.
    function: String,
    /// Its input, or its operands. Without any, the input is standard input, unless that is a terminal.
    #[arg(allow_negative_numbers = true)]
    input: Vec<String>,
    /// Writes a receipt of the replicas' signatures, for `quorate verify`.
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
    #[command(flatten)]
    once: KeyOption,
    /// Gives up after this time, such as 250ms, 10s or 5m.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = time)]
    timeout: Duration,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Call {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        check_writable(self.receipt.as_deref(), self.at.files())?;
        let mut platform = Platform::find(&self.at).await?;
        let (client, receipt) = (platform.client(), self.receipt.is_some());
        // The gateway says what is wrong with a name that an expression can't have.
        let is_name = is_free_name(module_of(&self.function))
            && self
                .function
                .chars()
                .all(|letter| letter.is_alphanumeric() || matches!(letter, '_' | '.') || !letter.is_ascii());
        let is_bare = self.input.is_empty() || !is_name;
        let input =
            if is_bare && is_name { piped_input(FunctionLimits::MOST.input.into())? } else { Vec::new() };
        client.set_key(self.once.key());
        let called = async {
            let answer = {
                let _progress = progress("calling");
                if is_bare {
                    client.invoke(&self.function, input.into(), receipt, self.timeout).await
                } else {
                    client.calculate(&Submission { receipt, ..self.submission() }, false, self.timeout).await
                }
            };
            with_receipt(client, answer, self.receipt.as_deref(), "").await
        };
        let mut asked_to_end = pin!(asked_to_end());
        let answer = tokio::select! {
            biased;
            _ = &mut asked_to_end => Err(Failure::Interrupted),
            answer = called => answer,
        };
        let answer = answer.map_err(|failure| self.explained(failure).or_unsettled(client.unsettled()))?;
        // Signals stay caught, so they have to end the wait for a reader that does not read, too.
        let (done, printed) = tokio::sync::oneshot::channel();
        let is_json = global.json;
        std::thread::spawn(move || drop(done.send(print_answer(answer, is_json))));
        tokio::select! {
            biased;
            printed = printed => printed.expect("printing does not panic"),
            _ = asked_to_end => Err(Failure::Interrupted),
        }
    }

    /// The call as an expression, in which the platform reads each operand as a text or as a number.
    fn submission(&self) -> Submission {
        let names: Vec<_> = (1..=self.input.len()).map(|place| format!("operand{place}")).collect();
        Submission {
            expression: format!("{}({})", self.function, names.join(", ")),
            parameters: names.into_iter().zip(self.input.iter().cloned().map(Parameter)).collect(),
            ..Submission::default()
        }
    }

    /// An error without its place in an expression that nobody has written.
    fn explained(&self, failure: Failure) -> Failure {
        let Failure::Expression { mut kind, mut detail, problem, .. } = failure else { return failure };
        if kind == ProblemKind::WrongOperands && self.input.len() > 1 {
            detail += "; an input with spaces needs quotes around it";
        }
        if kind == "reserved-call" {
            let advice = detail
                .split_once("; ")
                .map(|(_, advice)| advice)
                .filter(|advice| !advice.starts_with("the built-in"));
            detail = format!(
                "no function `{}` was deployed; {}",
                self.function,
                advice.unwrap_or("`quorate functions list` shows all")
            );
            kind = "unknown-function".into();
        }
        Failure::Expression { kind, detail, span: None, text: String::new(), problem }
    }
}
