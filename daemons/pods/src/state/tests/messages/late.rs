//! Batches and replies that arrive after a restore. These orders of events are too rare for the simulation.

use super::*;

/// Brings one batch to the receiver, and returns the news that the sender has not got yet.
fn deliver(shop: &Replica, stock: &mut Replica, is_refused: bool) -> Post {
    Post::Settle(stock.deliver("stock", refusing(shop.take("stock", 9), || is_refused)))
}

/// Lets the sender learn which state the receiver has.
fn introduce(shop: &mut Replica, stock: &mut Replica) {
    let settlement = stock.deliver("stock", shop.take("stock", 9));
    assert!(matches!(settlement.news, News::Moved(_)), "{settlement:?}");
    shop.post(Post::Settle(settlement));
}

/// A sender that knows its receiver, and has the message `a` for it.
fn introduced() -> (Replica, Replica) {
    let (mut shop, mut stock) = pair();
    shop.send(&[note("a")]);
    introduce(&mut shop, &mut stock);
    (shop, stock)
}

#[test]
fn a_restored_receiver_does_not_execute_a_late_copy_of_what_it_has_refused() {
    let (mut shop, mut stock) = introduced();
    let (saved, late) = (stock.save(), shop.take("stock", 9));
    shop.post(deliver(&shop, &mut stock, true));
    stock.restore(&saved);
    stock.deliver("stock", late);
    assert_eq!((shop.lines("heard"), stock.lines("got")), (vec!["a refused  !a".into()], vec![]));
}

#[test]
fn a_refusal_that_a_restore_has_undone_does_not_count() {
    for is_sender_restored in [false, true] {
        let (mut shop, mut stock) = introduced();
        let saved = [shop.save(), stock.save()];
        let late = deliver(&shop, &mut stock, true);
        stock.restore(&saved[1]);
        introduce(&mut shop, &mut stock);
        deliver(&shop, &mut stock, false);
        if is_sender_restored {
            // Its lane has the peer of the refusal again.
            shop.restore(&saved[0]);
            shop.act(Action::Resume, None);
        }
        shop.post(late);
        shop.flush(&mut stock);
        assert_eq!((shop.lines("heard"), stock.lines("got").len()), (vec!["a ok  a".into()], 1));
    }
}

#[test]
fn a_message_that_was_saved_before_its_lane_had_a_peer_is_not_sent_again() {
    let (mut shop, mut stock) = pair();
    shop.send(&[note("a")]);
    let saved = shop.save();
    shop.flush(&mut stock);
    shop.restore(&saved);
    shop.act(Action::Resume, None);
    // This one has no marks, but might have got the effect with an import of entries.
    let mut stock = Replica::with("stock", &MODULE, 2 * SECOND_NS, false);
    shop.flush(&mut stock);
    assert_eq!(stock.lines("got"), [""; 0]);
    assert!(shop.lines("heard")[0].starts_with("a unknown"));
}

#[test]
fn a_saved_message_is_sent_if_the_replaced_state_has_not_met_its_receiver_either() {
    let (mut shop, mut stock) = pair();
    shop.send(&[note("a")]);
    shop.restore(&shop.save());
    shop.act(Action::Resume, None);
    shop.flush(&mut stock);
    assert_eq!(shop.lines("heard"), ["a ok  a"]);
}
