//! The open transaction that holds pending edits.

use automerge::transaction::{OwnedTransaction, Transactable};

use super::{Body, Broken, Call, Core, Pending, Savepoint, guarded};
use crate::documents::proto::content::{ObjId, OpRef};

impl Body {
    /// Returns the transaction and its record of pending edits, opening it if necessary.
    pub(in super::super) fn open(
        &mut self,
    ) -> Result<(&mut OwnedTransaction, &mut Pending), Broken> {
        if let Core::Idle(_) = self.core {
            let last_op = self.indexed()?.last_op();
            let document = self.take_document()?;
            let tx = guarded(|| document.into_transaction(None, None))?.map_err(|_| Broken)?;
            self.core = Core::Open(Box::new(tx));
            self.pending = Pending::after(last_op);
        }
        match &mut self.core {
            Core::Open(tx) => Ok((tx, &mut self.pending)),
            Core::Idle(_) | Core::Broken => Err(Broken),
        }
    }

    /// Performs a call in the open transaction and records it. Fails if Automerge rejects it or
    /// panics, which leaves the document unusable until it is [rolled back](Self::roll_back).
    pub(in super::super) fn call(&mut self, call: Call) -> Result<(), Broken> {
        self.cache.objects.remove(call.object());
        let (tx, pending) = self.open()?;
        let done = guarded(|| call.perform(tx))?;
        done.map_err(|_| Broken)?;
        pending.record_call(call, tx.pending_ops());
        Ok(())
    }

    pub(in super::super) const fn pending_mut(&mut self) -> &mut Pending {
        &mut self.pending
    }

    pub(in super::super) const fn pending_ref(&self) -> &Pending {
        &self.pending
    }

    /// Returns the id of the next local operation.
    pub(in super::super) fn next_op(&self) -> OpRef {
        let counter = match self.core {
            Core::Open(_) => self.pending.next(),
            Core::Idle(_) | Core::Broken => self.last_op() + 1,
        };
        OpRef { counter, actor: self.settings.actor }
    }

    /// Returns a savepoint for the pending edits.
    pub(in super::super) fn savepoint(&self) -> Savepoint {
        self.pending.savepoint()
    }

    /// Rolls back the edits made since a savepoint.
    pub(in super::super) fn roll_back(&mut self, to: &Savepoint) -> Result<(), Broken> {
        if let Core::Idle(_) = self.core {
            return Ok(());
        }
        let tx = self.take_transaction()?;
        let document = guarded(|| tx.rollback().0)?;
        self.core = Core::Idle(Box::new(document));
        let mut pending = std::mem::take(&mut self.pending);
        let actor = self.settings.actor;
        let created = pending.created().map(|counter| ObjId::Made(OpRef { counter, actor }));
        for object in pending.calls().iter().map(Call::object).chain(created) {
            self.cache.objects.remove(object);
        }
        pending.truncate(to);
        if pending.operations() == 0 {
            return Ok(());
        }
        let (tx, _) = self.open()?;
        let done = guarded(|| pending.calls().iter().all(|call| call.perform(tx).is_ok()));
        let same = done == Ok(true) && tx.pending_ops() == pending.operations();
        self.pending = pending;
        if same { Ok(()) } else { Err(self.poison()) }
    }

    /// Marks the document as broken.
    pub(in super::super) fn poison(&mut self) -> Broken {
        self.core = Core::Broken;
        Broken
    }

    /// Returns the element of `object` that an operation created or wrote to.
    pub(in super::super) fn element(&self, object: ObjId, op: OpRef) -> Option<OpRef> {
        let pending =
            (op.actor == self.settings.actor).then(|| self.pending.element(object, op)).flatten();
        match pending {
            Some(element) => Some(element),
            None => self.index().element(object, op),
        }
    }

    /// Returns the nesting depth of an object; 0 for the root.
    pub(in super::super) fn depth(&self, object: ObjId) -> Option<u32> {
        match object {
            ObjId::Root => Some(0),
            ObjId::Made(made) if made.actor == self.settings.actor => {
                self.pending.depth(made.counter).or_else(|| self.index().depth(made))
            }
            ObjId::Made(made) => self.index().depth(made),
        }
    }
}
